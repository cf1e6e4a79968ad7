---
# Starts a project in the current directory: ansible.cfg, .gitignore, the controller's Python requirements and an example inventory with
# its secrets. Nothing that exists is changed.
#   -e init_host=<address> -e init_login=<account>   the host to deploy to; or -e init_lab=true for a container on this machine
#   -e init_source=<directory or requirement>   the application to inspect and describe, instead of the example
#   -e init_inventory=<directory>   where to create the inventory (default: inventory)
- name: Create the project files
  hosts: localhost
  vars_files: "{{ lookup('celery_platform') }}"
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
    __directory: "{{ '.' | realpath }}"
    __inventory: "{{ init_inventory | default('inventory') }}"
    __inventory_path: "{{ [__directory, __inventory | expanduser] | path_join }}"
    __relative_inventory: "{{ __inventory_path | relpath(__directory) }}"
    __pins: "{{ lookup('ansible.builtin.file', 'requirements.txt' | celery_platform.stack.collection_path) }}"
    __files:
      ansible.cfg: "{{ lookup('ansible.builtin.template', 'files/project/ansible.cfg.j2') }}"
      .gitignore: "{{ lookup('ansible.builtin.template', 'files/project/gitignore.j2') }}"
      # The user chose a version of Ansible before installing the collection.
      requirements.txt: "ansible-core>=2.19\n{{ __pins.splitlines() | reject('match', '#|ansible') | join('\n') }}\n"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options
      celery_platform.stack._operation:
        name: init
      register: __init

    - name: Check for an existing inventory
      ansible.builtin.stat:
        path: "{{ __inventory_path }}"
      register: __existing

    - name: Read the application
      celery_platform.stack._inspect_application:
        source: "{{ __init.options.source }}"
      when: __init.options.source | default('', true) != '' and not __existing.stat.exists
      register: __inspected

    - name: Create ansible.cfg, .gitignore and requirements.txt
      ansible.builtin.copy:
        content: "{{ __files[item] }}"
        dest: "{{ __directory }}/{{ item }}"
        mode: "0644"
        force: false
      loop: "{{ __files | list }}"
      when: (__directory ~ '/' ~ item) is not link_exists
      register: __written

    - name: Create the example inventory
      when: not __existing.stat.exists
      block:
        - name: Create the inventory directory
          ansible.builtin.file:
            path: "{{ __inventory_path }}/group_vars/all"
            state: directory
            mode: "0755"

        - name: Copy the example inventory
          ansible.builtin.copy:
            src: project/{{ item | basename }}
            dest: "{{ __inventory_path }}/{{ item }}"
            mode: "0644"
          loop: [group_vars/all/main.yml, group_vars/all/vault.yml.example]
          when: not ansible_check_mode

        - name: Create the list of hosts
          ansible.builtin.template:
            src: files/project/hosts.yml.j2
            dest: "{{ __inventory_path }}/hosts.yml"
            mode: "0644"
          when: not ansible_check_mode

        - name: Configure the application
          celery_platform.stack._inspect_application:
            proposal: "{{ __inspected.proposal }}"
            inventory: "{{ __inventory_path }}"
          when: __inspected.proposal is defined

        - name: Create random secrets
          celery_platform.stack.generate_secrets:
            inventory: "{{ __inventory_path }}"
          when: not ansible_check_mode

    - name: Show the next steps
      vars:
        __kept: "{{ __written.results | reject('changed') | map(attribute='item') }}"
        __steps: |-
          {% if 'ansible.cfg' in __kept %}
          ansible.cfg exists and was not changed. Compare it with the recommended settings in docs/installation.md.
          {% endif %}
          {% if '.gitignore' in __kept %}
          .gitignore exists and was not changed. Make sure that it covers your vault password file, private keys and .vault.yml.*
          {% endif %}
          {% if 'requirements.txt' in __kept %}
          requirements.txt exists and was not changed. The controller needs: {{ __files['requirements.txt'].split() | join(' ') }}
          {% elif lookup('ansible.builtin.env', 'CELERY_PLATFORM_PARTS') == '' %}
          Install the controller's packages: pip install -r requirements.txt
          {% endif %}
          {% if __existing.stat.exists %}
          {{ __inventory }} exists and was not changed. To create the example elsewhere, run: celery-stack init --directory <directory>
          {% else %}
          {% if not (__init.options.host or __init.options.lab) %}
          Put your host in {{ __inventory }}/hosts.yml.
          {% endif %}
          {% if __inspected.proposal is defined %}
          Review the application's settings in {{ __inventory }}/group_vars/all/main.yml. Then deploy:
          {% else %}
          Describe your application in {{ __inventory }}/group_vars/all/main.yml, or keep the example. Then deploy:
          {% endif %}
            celery-stack {{ '' if __inventory == 'inventory' else '-i ' ~ __inventory | quote ~ ' ' }}deploy
          Without that command: ansible-playbook -i {{ __inventory | quote }} celery_platform.stack.site
          Before you commit, encrypt the secrets, and from then on add --ask-vault-pass:
            celery-stack vault encrypt {{ (__inventory ~ '/group_vars/all/vault.yml') | quote }}
          {% endif %}
          {% for question in __inspected.undecided | default([]) %}
          {% if loop.first %}
          The inspection of the application could not decide these:
          {% endif %}
            - {{ question }}
          {% endfor %}
          The manual is in {{ 'docs' | celery_platform.stack.collection_path }}
      # Without an ansible.cfg, Ansible prints a string with its line breaks escaped.
      ansible.builtin.debug:
        msg: "{{ __steps.splitlines() }}"
