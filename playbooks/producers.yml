---
- name: Read which hosts belong to the deployment
  import_playbook: stages/identity.yml

- name: Configure producer services
  import_playbook: stages/producers.yml
