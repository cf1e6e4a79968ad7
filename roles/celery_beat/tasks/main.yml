---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    common_roles: [celery_beat]
  when: __common_packages is not defined or 'celery_beat' not in __probe.roles
  tags: [celery_beat, celery_beat_preflight, celery_beat_install, "{{ __site_covered | default([]) }}"]

# Started by the role celery_app, with all else that belongs to the revision. A check on a bare host ends here.
- name: Configure beat
  ansible.builtin.import_tasks: configure.yml
  when:
    - site_in_own_playbook
    - not ansible_check_mode or __celery_app.deployed
  tags: [celery_beat, celery_beat_configure]

- name: Install and start the application in the user's own play
  ansible.builtin.include_role:
    name: celery_platform.stack.celery_app
    tasks_from: deploy.yml
    rolespec_validate: false
    apply:
      tags: [always]
  when: not site_in_own_playbook
  tags: [celery_beat, celery_beat_configure, celery_beat_start, "{{ __site_covered | default([]) }}"]
