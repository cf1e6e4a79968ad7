---
- name: Read which hosts belong to the deployment
  import_playbook: stages/identity.yml

- name: Configure Flower and the proxy
  import_playbook: stages/flower.yml
