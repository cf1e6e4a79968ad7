---
- name: Read which hosts belong to the deployment
  import_playbook: hosts.yml

- name: Create the deploy lock
  import_playbook: lock.yml

- name: Stop services removed from the inventory
  import_playbook: stages/cleanup.yml
