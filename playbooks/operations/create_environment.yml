---
# Copies an example inventory, and describes the application in it. The options are the environment variables ENV, FROM and SOURCE.
- name: Create an environment
  hosts: localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    __name: "{{ lookup('ansible.builtin.env', 'ENV') }}"
    __selector: -e {{ __name }}
    __source: "{{ lookup('ansible.builtin.env', 'FROM') | default('production', true) }}"
    __application: "{{ lookup('ansible.builtin.env', 'SOURCE') }}"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Read the application
      celery_platform.stack._inspect_application:
        source: "{{ __application }}"
        compose: "{{ __source == 'compose' }}"
      when: __application != ''
      register: __inspected

    - name: Copy the example inventory
      celery_platform.stack.create_environment:
        name: "{{ __name }}"
        source: "{{ __source }}"
        proposal: "{{ __inspected.proposal | default(omit) }}"
      register: __created

    - name: Show the next steps
      ansible.builtin.debug:
        msg: |-
          {% for line in __inspected.summary | default([]) %}
          {{ line }}
          {% endfor %}
          Created inventories/{{ __name }}. Fill in these settings:
          {% for place in __created.fill_in %}
            {{ place }}
          {% endfor %}
          {% for question in __inspected.undecided | default([]) %}
          {% if loop.first %}
          The inspection of the application could not decide these:
          {% endif %}
            - {{ question }}
          {% endfor %}
          Then run:
          {% if __source == 'compose' %}
            {{ 'compose' | celery_platform.stack._command(__selector) }}
          {% else %}
            {{ 'secrets' | celery_platform.stack._command(__selector) }}
          {% if __source == 'production' %}
            # Set vault_alertmanager_webhook in inventories/{{ __name }}/group_vars/all/vault.yml to the URL that receives alerts.
          {% endif %}
            {{ 'vault encrypt' | celery_platform.stack._command(__selector) }} inventories/{{ __name }}/group_vars/all/vault.yml
            {{ 'deploy --ask-vault-pass' | celery_platform.stack._command(__selector) }}
          {% if __source == 'production' %}
            # Run `{{ 'maintain' | celery_platform.stack._command(__selector) }}` daily, for the backup. See docs/how-to/maintenance.md.
          {% endif %}
          {% endif %}
