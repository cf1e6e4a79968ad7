---
- name: Read which hosts belong to the deployment
  import_playbook: stages/identity.yml

- name: Create host certificates
  import_playbook: stages/pki.yml
