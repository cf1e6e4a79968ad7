---
# Lists the dead letters of all applications, or does something with them.
#   -e "dead_letters_do='replay ID'"   what `celery-platform dead-letters` has: list, show, replay and purge, with their options
#   -e dead_letters_application=<name>
- name: Show or change the dead letters
  hosts: celery_worker
  become: true
  gather_facts: false
  vars:
    __dead_letters_do: "{{ dead_letters_do | default('list', true) }}"
    __dead_letters_looks: "{{ __dead_letters_do | split | first in ['list', 'show'] }}"
  tasks:
    - name: Check which hosts are reachable
      ansible.builtin.ping:

    - name: Read the shared variables
      ansible.builtin.import_role:
        name: site

    # Ansible splits -e name=value at spaces, and puts the remaining words into _raw_params.
    - name: Check that the command is complete
      ansible.builtin.assert:
        that: _raw_params is not defined and __dead_letters_do is string and [__dead_letters_do] | invalid_commands | length == 0
        fail_msg: >-
          The command is incomplete, or has an unclosed quote. Write it as DO='replay ID', or as -e "dead_letters_do='replay ID'".
        quiet: true
      run_once: true

    - name: Check that the application exists
      ansible.builtin.assert:
        that: dead_letters_application is not defined or dead_letters_application in site_applications | map(attribute='name')
        fail_msg: "Unknown application. Set APP to one of: {{ site_applications | map(attribute='name') | join(', ') }}"
        quiet: true
      run_once: true

    - name: Run celery-platform dead-letters
      ansible.builtin.command:
        cmd: celery-exec --application {{ celery_app_name }} celery-platform dead-letters {{ __dead_letters_do }}
        expand_argument_vars: false
      check_mode: "{{ ansible_check_mode and not __dead_letters_looks }}"
      changed_when: not __dead_letters_looks
      when:
        - inventory_hostname == site_app_first_host
        - dead_letters_application | default(celery_app_name) == celery_app_name
      register: __dead_letters

    - name: Show the dead letters
      ansible.builtin.debug:
        msg: "{{ celery_app_name }}:\n{{ __dead_letters.stdout | aligned }}"
      when: __dead_letters.stdout is defined
