---
# Precedes the application's services, so that no worker starts on a queue whose pause was lost. celery.yml stores those pauses.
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

    - name: Check that the brokers have kept their data
      when: "'_celery_platform_identified' in groups"
      tags: [always]
      vars:
        __data_excluded_hosts: "{{ __data_plan.silent.values() | flatten | unique | reject('in', ansible_play_hosts_all) | list }}"
      block:
        - name: Read the IDs of the brokers' data
          ansible.builtin.import_tasks: ../tasks/read_data_identity.yml

        - name: Create the record of the brokers' data
          ansible.builtin.import_tasks: ../tasks/record_data_identity.yml

        - name: Check the lost data, and the brokers outside the run
          ansible.builtin.include_tasks:
            file: "{{ 'playbooks/tasks/plan_lost_data.yml' | celery_platform.stack.collection_path }}"
            apply:
              tags: [always]
          when: __data_plan.lost | length > 0 or __data_excluded_hosts | length > 0
