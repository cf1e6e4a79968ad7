---
- name: Read which hosts belong to the deployment
  import_playbook: hosts.yml

- name: Check which packages are missing
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read the facts
      celery_platform.stack._facts: {reuse: true}
      register: __site_facts

    - name: Check the hosts and their role settings
      ansible.builtin.include_role:
        name: celery_platform.stack.common
        tasks_from: preflight.yml
      vars:
        common_roles: "{{ site_roles }}"
      when: __common_probe is not defined

- name: Install system packages
  import_playbook: stages/packages.yml
