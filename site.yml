---
- name: Configure all services
  import_playbook: playbooks/site.yml
