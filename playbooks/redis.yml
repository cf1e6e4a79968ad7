---
- name: Read which hosts belong to the deployment
  import_playbook: _identity.yml

- name: Configure Redis
  import_playbook: _redis.yml
