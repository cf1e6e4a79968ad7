---
- name: Check that the brokers have kept their data
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Read the IDs of the brokers' data
      ansible.builtin.import_tasks: ../tasks/read_data_identity.yml

    - name: Create the record of the brokers' data
      ansible.builtin.import_tasks: ../tasks/record_data_identity.yml

    - name: Show the data that was lost
      ansible.builtin.debug:
        msg: "WARNING: {{ __data_plan.losses | join(' ') }}"
      run_once: true
      when: __data_plan.losses | length > 0
