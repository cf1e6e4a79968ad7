---
- name: Read which hosts belong to the deployment
  import_playbook: stages/identity.yml

- name: Configure monitoring
  import_playbook: stages/monitoring.yml
