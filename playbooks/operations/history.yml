---
# Shows who ran which operation, from the audit logs of all hosts.
#   -e history_format=json   for programs
#   -e history_count=200     the number of runs; 50 by default
- name: Read which hosts belong to the deployment
  import_playbook: ../hosts.yml
  vars: {__site_only_recorded_hosts: true}

- name: Show the recorded runs
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: history}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
