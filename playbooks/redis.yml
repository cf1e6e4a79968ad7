---
- name: Read which hosts belong to the deployment
  import_playbook: stages/identity.yml

- name: Configure Redis
  import_playbook: stages/redis.yml
