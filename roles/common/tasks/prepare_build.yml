---
# Each release is open to its own group.
- name: Create the releases directory
  celery_platform.stack.config_files:
    files:
      - {path: "{{ common_release.path | dirname }}", state: directory}
  when: common_release.path | dirname not in __common_release.paths | default(__fresh_probe.paths)

# Packages run code of their own when they are built (celery_build).
- name: Create the account that builds releases
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: account.yml
    rolespec_validate: false
    apply:
      tags: [always]
  vars:
    common_account: celery-build
  when: "'celery-build' not in __site.complete_accounts"
