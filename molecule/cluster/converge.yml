---
- name: Configure all services from a team's repository
  hosts: localhost
  connection: local
  gather_facts: false
  tasks:
    - name: Install the collection's tarball and run the team's site.yml
      ansible.builtin.command:
        argv: ["{{ ansible_playbook_python }}", -m, support.team_repository]
        chdir: "{{ playbook_dir | dirname | dirname }}/tests"
      vars:
        ansible_become: false
        ansible_python_interpreter: "{{ ansible_playbook_python }}"
      changed_when: true
