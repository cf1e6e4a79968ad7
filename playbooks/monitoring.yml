---
- name: Read which hosts belong to the deployment
  import_playbook: _identity.yml

- name: Configure monitoring
  import_playbook: _monitoring.yml
