---
# The last task of celery_worker and celery_beat. site.yml has separate plays for these steps.
- name: Install and start the application in the user's own play
  ansible.builtin.include_role:
    name: celery_platform.stack.celery_app
    tasks_from: deploy.yml
    rolespec_validate: false
    apply:
      tags: [always]
  when: not site_in_own_playbook
  tags: ["{{ __site_covered | default([]) }}"]
