---
- name: Create host certificates
  hosts: pki:!~^celery_alias$
  become: true
  tasks:
    - name: Create certificates
      ansible.builtin.import_role: {name: pki, rolespec_validate: false}
