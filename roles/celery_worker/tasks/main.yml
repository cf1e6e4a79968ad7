---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    common_roles: [celery_worker]
  when: __common_packages is not defined or 'celery_worker' not in __probe.roles
  tags: [celery_worker, celery_worker_preflight, celery_worker_install, "{{ __site_covered | default([]) }}"]

# Started by the role celery_app, with all else that belongs to the revision. A check on a bare host ends here.
- name: Configure the workers
  ansible.builtin.import_tasks: configure.yml
  when:
    - site_in_own_playbook
    - not ansible_check_mode or __celery_app.deployed
  tags: [celery_worker, celery_worker_configure]

- name: Install and start the application in the user's own play
  ansible.builtin.include_role:
    name: celery_platform.stack.celery_app
    tasks_from: deploy.yml
    rolespec_validate: false
    apply:
      tags: [always]
  when: not site_in_own_playbook
  tags: [celery_worker, celery_worker_configure, celery_worker_start, "{{ __site_covered | default([]) }}"]
