---
# Runs a command in the application's environment, on the first of its worker hosts that works. --limit selects another host.
#   -e "exec_command='python manage.py check'"
#   -e exec_application=<name>
- name: Read which hosts belong to the deployment
  import_playbook: ../stages/identity.yml

- name: Run a command
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: exec}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml

    - name: Create the command line of the session
      celery_platform.stack._session:
        argv: "{{ __operation.extra.terminal }}"
        dest: "{{ __exec_session }}"
      become: true
      when: __operation.extra.terminal is defined and inventory_hostname == __operation.extra.host
