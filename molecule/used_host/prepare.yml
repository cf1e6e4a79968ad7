---
- name: Configure the team's own services
  hosts: used
  gather_facts: false
  tasks:
    - name: Install and start them
      ansible.builtin.script: files/set-up-host
      changed_when: true
