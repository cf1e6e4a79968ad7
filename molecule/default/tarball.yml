---
- name: Configure all services from the installed tarball
  hosts: localhost
  connection: local
  gather_facts: false
  tasks:
    - name: Install the collection and run its site playbook
      ansible.builtin.command:
        argv: ["{{ ansible_playbook_python }}", -m, support.collection, "{{ playbook_dir }}/inventory"]
        chdir: "{{ playbook_dir | dirname | dirname }}/tests"
      # CI saves time with the agent. Its idempotence run still works without.
      environment:
        CELERY_PLATFORM_AGENT: "{{ 'no' if lookup('ansible.builtin.env', 'TEST_RELEASE') else 'yes' }}"
      vars:
        ansible_become: false
        ansible_python_interpreter: "{{ ansible_playbook_python }}"
      changed_when: true
