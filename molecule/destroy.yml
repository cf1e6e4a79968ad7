---
- name: Remove the scenario's hosts
  import_playbook: ../playbooks/lab.yml
  vars:
    lab_state: absent

- name: Remove the inventory files that the tests have written
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
    inventory: "{{ lookup('ansible.builtin.env', 'MOLECULE_SCENARIO_DIRECTORY', default=undef()) }}/inventory"
  tasks:
    - name: Remove each file, so that the next run starts from the committed inventory
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop: >-
        {{ query('ansible.builtin.fileglob', inventory ~ '/test_*.yml', inventory ~ '/group_vars/all/test_*.yml')
           if inventory is directory else [] }}
