---
# Starts the lab of a scenario that `celery-stack scenario` has written. Its create.yml imports this playbook, and sets scenario_inventory
# and scenario_playbook.
- name: Create the lab's inventory
  hosts: localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Create the lab's inventory from the environment
      celery_platform.stack._scenario:
        name: "{{ lookup('ansible.builtin.env', 'MOLECULE_SCENARIO_NAME', default=undef('Run this playbook with Molecule.')) }}"
        inventory: "{{ scenario_inventory }}"
        playbook: "{{ scenario_playbook }}"
      register: __scenario

    - name: Show how the lab differs from the environment
      ansible.builtin.debug:
        msg: "{{ __scenario.remarks }}"

    - name: Read the lab's inventory
      ansible.builtin.meta: refresh_inventory

- name: Start the lab hosts
  import_playbook: lab.yml
