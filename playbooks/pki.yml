---
- name: Read which hosts belong to the deployment
  import_playbook: _identity.yml

- name: Create host certificates
  import_playbook: _pki.yml
