---
- name: Create host certificates
  hosts: "{{ groups | celery_platform.stack._hosts('pki:!celery_alias') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Create certificates
      ansible.builtin.import_role: {name: celery_platform.stack.pki, rolespec_validate: false}
