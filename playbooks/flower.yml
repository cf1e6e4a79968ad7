---
- name: Read which hosts belong to the deployment
  import_playbook: _identity.yml

- name: Configure Flower and the proxy
  import_playbook: _flower.yml
