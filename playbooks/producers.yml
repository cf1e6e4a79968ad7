---
- name: Read which hosts belong to the deployment
  import_playbook: _identity.yml

- name: Configure producer services
  import_playbook: _producers.yml
