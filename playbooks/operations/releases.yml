---
# Lists the releases of each application with their history. Hosts of one application that differ from its first host are listed too.
- name: Read which hosts belong to the deployment
  import_playbook: ../stages/identity.yml

- name: Show the releases
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: releases}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
