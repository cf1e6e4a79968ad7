---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: celery_app}
  tags: [celery_app, celery_app_preflight, celery_app_install]

- name: Check for revoked secrets
  ansible.builtin.import_tasks: ../../common/tasks/check_secrets.yml
  vars: {__common_role: celery_app}
  tags: [celery_app, celery_app_configure]

# Skipped if this run's preflight has already created the archive.
- name: Create the application archive
  ansible.builtin.include_tasks:
    file: pack.yml
    apply:
      tags: [always]
  when:
    - not __celery_app.keeps_release
    - __celery_app.packed is not defined
    - __celery_app.has_archive
  tags: [celery_app, celery_app_release]

- name: Create the application account
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: account.yml
    rolespec_validate: false
    apply:
      tags: [always]
  vars:
    common_account: "{{ celery_app_user }}"
  when: celery_app_user not in __site.complete_accounts
  tags: [celery_app, celery_app_install]

# The units of workers and beat also need these IDs.
- name: Read the IDs of the containers' groups
  ansible.builtin.getent:
    database: group
    key: "{{ item }}"
    fail_key: false
  loop: "{{ __celery_app.container_groups if __celery_app.in_container else [] }}"
  register: __celery_app_groups
  tags: [celery_app, celery_app_configure, celery_worker, celery_worker_configure, celery_beat, celery_beat_configure]

# In check mode, a new host stops here: these tasks need the packages and the user.
- name: Install the new revision
  when: not ansible_check_mode or __celery_app.deployed
  tags: [celery_app]
  block:
    - name: Install the release or the image
      ansible.builtin.include_tasks:
        file: "{{ 'image.yml' if __celery_app.in_container else 'release.yml' }}"
        apply:
          tags: [celery_app_release]
      when:
        - not __celery_app.keeps_release
        - __celery_app.in_container or __celery_app.release_directory ~ '/.complete' not in __fresh_probe.paths | default([])
      tags: [celery_app_release]

    - name: Configure the application
      ansible.builtin.import_tasks: configure.yml
      tags: [celery_app_configure]
