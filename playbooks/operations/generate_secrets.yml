---
# Fills the vault.yml of an inventory with random values for every name in vault.yml.example that has no value there.
# What is there already stays, and an encrypted file stays encrypted. `celery-stack secrets` names the inventory itself, so that this
# play, and not Ansible, opens its vault, and can say how.
- name: Create missing secrets
  hosts: localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Create random values for missing secrets
      celery_platform.stack.generate_secrets:
        inventory: "{{ __secrets_source | default(secrets_inventory) | default(omit, true) }}"
        # Ansible's default inventory is unrelated to secrets_inventory. `celery-stack secrets` replaces it with localhost.
        sources: "{{ ansible_inventory_sources if secrets_inventory | default('') == '' or 'localhost,' in ansible_inventory_sources
          else [] }}"
      register: __secrets

    - name: Show why no secrets were generated
      ansible.builtin.debug:
        msg: "No secrets were generated because {{ __secrets.vault }}.example, which lists their names, does not exist."
      when:
        - secrets_inventory is defined
        - __secrets.no_example is defined

    - name: Show the names of the generated secrets
      vars:
        __file: "{{ __secrets.vault | relpath | quote }}"
      ansible.builtin.debug:
        msg: |-
          Written to {{ __file }}: {{ __secrets.missing | join(', ') }}.
          {% if __secrets.encrypted %}
          The file is encrypted. To view or edit it, run: {{ 'vault' | celery_platform.stack._command }} edit {{ __file }}
          {% else %}
          The file is in plain text. Before you commit or share it, run: {{ 'vault'
          | celery_platform.stack._command }} encrypt {{ __file }}
          {% endif %}
          {% if site_disposable_controller | bool %}
          This job's files do not last. Commit and push the file before you deploy, or set site_vault_save_command.
          {% endif %}
      when:
        - __secrets is changed
        - groups['lab'] | default([]) | length == 0
