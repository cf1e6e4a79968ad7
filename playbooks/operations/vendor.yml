---
# For hosts that reach no mirror of Debian (packages_vendor), gathers on this machine what they lack, into the folder vendor/ of the
# inventory; site.yml brings it to them. What pip needs is gathered as well, with the application (celery_app_vendor).
- name: Check all settings
  import_playbook: ../preflight.yml
  vars:
    # Whether all has been gathered is no question yet.
    packages_vendor: false
    __lock_wanted: false

- name: Copy missing packages to the controller
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform:!celery_alias') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Copy missing packages to the controller
      ansible.builtin.import_role:
        name: celery_platform.stack.packages
        tasks_from: gather.yml
