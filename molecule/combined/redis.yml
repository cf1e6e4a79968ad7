---
- name: Configure Redis and what measures it
  hosts: redis
  become: true
  roles:
    - role: redis
    - role: exporters
