---
# Once for all roles of a host. With --tags, each role installs its own.
- name: Install system packages
  hosts: all
  become: true
  gather_facts: false
  tasks:
    - name: Install system packages
      ansible.builtin.import_role: {name: packages, rolespec_validate: false}
