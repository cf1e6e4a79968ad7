---
- name: Read which hosts belong to the deployment
  import_playbook: hosts.yml

- name: Install system packages
  import_playbook: _packages.yml
