---
- name: Read which hosts belong to the deployment
  import_playbook: hosts.yml

- name: Create the deploy lock
  import_playbook: lock.yml

- name: Remove retired applications
  import_playbook: stages/retire.yml
