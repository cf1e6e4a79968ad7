---
# Creates the private CA without contacting a host, so that it can be committed before a CI job uses it. An existing CA is kept.
#   -e pki_next_ca=true   create the CA that replace_ca.yml will install
- name: Create the private CA
  hosts: "{{ groups['pki'] | default([]) | first | default('localhost') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options
      celery_platform.stack._operation:
        name: create-ca
      run_once: true

    - name: Check that the inventory uses the private CA
      ansible.builtin.assert:
        that:
          - "'pki' in group_names and pki_private_ca | bool"
          - pki_ca_passphrase | default('') | string | length >= 24
        fail_msg: >-
          The private CA requires hosts in the group pki, pki_private_ca: true, and a pki_ca_passphrase of at least 24 characters.
          With hosts in that group, `{{ 'secrets' | celery_platform.stack._command }}` generates a missing passphrase.
        quiet: true

    - name: Check that there is a CA to replace
      ansible.builtin.assert:
        that: __pki.ca_file is file
        fail_msg: "{{ __pki.ca_file }} does not exist. Set pki_ca_directory to the directory of the current CA."
        quiet: true
      when: pki_next_ca | bool

    - name: Copy a shared CA
      ansible.builtin.import_role: {name: celery_platform.stack.pki, tasks_from: unshare_ca.yml, rolespec_validate: false}
      when: pki_next_ca | bool

    - name: Create the CA
      ansible.builtin.import_role: {name: celery_platform.stack.pki, tasks_from: ca.yml, rolespec_validate: false}
      vars: {__pki_is_new: "{{ not pki_next_ca | bool }}"}
      when: not ansible_check_mode
