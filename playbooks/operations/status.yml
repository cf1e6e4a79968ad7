---
# Compares the deployment with the inventory, and fails if there are problems.
#   -e status_all=true      list every service
#   -e status_format=json   for machines
#   -e status_strict=false  only warn of the problems that do not block an upgrade
- name: Read which hosts belong to the deployment
  import_playbook: ../hosts.yml
  vars: {__site_only_recorded_hosts: true}

- name: Show the deployment status
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: status}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
