---
# playbooks/operations/deployed.yml compares the inventory with this record. A run with tags deploys only some of the settings.
- name: Create the record of the deployed settings
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Create the record of the deployed settings
      celery_platform.stack.config_files:
        files:
          - {path: "{{ __site.settings_record }}", content: "{{ lookup('celery_platform.stack.settings_digests')
              | to_nice_json }}", mode: "0600"}
      # The record configures nothing.
      changed_when: false
      when:
        - not ansible_check_mode
        - ansible_skip_tags | length == 0

    # The role redis does this on its hosts. The role rabbitmq does not have the settings for backups.
    - name: Configure backup monitoring
      ansible.builtin.import_role:
        name: celery_platform.stack.common
        tasks_from: backup_record.yml
      when:
        - "'rabbitmq' in group_names"
        - "'redis' not in group_names"

    - name: Show the plan or the summary at the end of the run
      ansible.builtin.import_tasks: tasks/end_notes.yml
      # A recovery has its own report, and has not restored the data yet.
      when: __recover is not defined
      tags: [always]
