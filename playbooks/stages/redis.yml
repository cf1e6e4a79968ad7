---
- name: Configure Redis
  hosts: "{{ groups | celery_platform.stack._hosts('redis') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Configure Redis
      ansible.builtin.import_role: {name: celery_platform.stack.redis, rolespec_validate: false}

- name: Configure Sentinel
  hosts: "{{ groups | celery_platform.stack._hosts('redis_sentinel') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Configure Sentinel
      ansible.builtin.import_role: {name: celery_platform.stack.redis_sentinel, rolespec_validate: false}
