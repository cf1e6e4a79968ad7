---
- name: Create the Django project and its inventory
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  tasks:
    - name: Copy the project and run celery-stack init
      ansible.builtin.command:
        argv: ["{{ playbook_dir }}/set-up", "{{ ansible_playbook_python }}"]
      changed_when: true
