---
# make clean: removes the Compose project in $COMPOSE_DIRECTORY, with its data.
# It needs no inventory, which may have been deleted.
- name: Remove the Compose project
  hosts: localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
    image_engine: "{{ 'docker' if 'exec docker compose ' in lookup('ansible.builtin.file', compose_directory ~ '/compose')
      else 'podman' }}"
  tasks:
    - name: Remove the Compose project
      ansible.builtin.import_role:
        name: celery_platform.stack.compose
        rolespec_validate: false
      vars:
        compose_state: absent
        compose_directory: "{{ lookup('ansible.builtin.env', 'COMPOSE_DIRECTORY') }}"
