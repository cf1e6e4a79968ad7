---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    common_roles: [celery_app]
  when: __common_packages is not defined or 'celery_app' not in __probe.roles
  tags: [celery_app, celery_app_preflight, celery_app_install, "{{ __site_covered | default([]) }}"]

# Tags can skip the preflight.
- name: Check for revoked secrets
  celery_platform.stack._secret_history: {roles: [celery_app]}
  when: "'celery_app' not in __common_secrets.unchanged | default([])"
  tags: [celery_app, celery_app_configure, "{{ __site_covered | default([]) }}"]

# Not again, where the preflight of this run has.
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

# The units of workers and beat need them too.
- name: Read the IDs of the containers' groups
  ansible.builtin.getent:
    database: group
    key: "{{ item }}"
    fail_key: false
  loop: "{{ __celery_app.container_groups if __celery_app.in_container else [] }}"
  register: __celery_app_groups
  tags: [celery_app, celery_app_configure, celery_worker, celery_worker_configure, celery_beat, celery_beat_configure]

# A check on a bare host ends here: what follows needs the packages and the user.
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
