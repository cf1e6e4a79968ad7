---
# Starts a project in the current directory: ansible.cfg, .gitignore, the controller's Python requirements and an example inventory with
# its secrets. Nothing that exists is changed. docs/reference/init.md describes the inspection and its options.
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
    __directory: "{{ __init_project | default('.' | realpath) }}"
    __inventory: "{{ init_inventory | default('inventory') }}"
    __inventory_path: "{{ [__directory, __inventory | expanduser] | path_join }}"
    __relative_inventory: "{{ __inventory_path | relpath(__directory) }}"
    __shown: "{{ __inventory_path | relpath('.' | realpath) }}"
    __address: "{{ (__init.options.host or '').rpartition('@') | last }}"
    __login: "{{ (__init.options.host or '').rpartition('@') | first or __init.options.login }}"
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
        application: "{{ __init.options.application }}"
        settings: "{{ __init.options.settings }}"
        requirements: "{{ __init.options.requirements }}"
        env_file: "{{ __init.options.env_file }}"
        repository: "{{ __init_repository | default(omit) }}"
        questions: "{{ __init_questions | default(omit) }}"
        project: "{{ __directory }}"
        inventory: "{{ __inventory_path }}"
      register: __inspected

    - name: Stop so that the command can ask its questions
      ansible.builtin.meta: end_play
      when: __inspected.asks | default(false)

    - name: Create the project directory
      ansible.builtin.file:
        path: "{{ __directory }}"
        state: directory
        mode: "0755"
      when: __directory is not exists

    - name: Create ansible.cfg, .gitignore and requirements.txt
      ansible.builtin.copy:
        content: "{{ __files[item] }}"
        dest: "{{ __directory }}/{{ item }}"
        mode: "0644"
        force: false
      loop: "{{ __files | reject('in', ['requirements.txt'] if __is_in_application else []) }}"
      when: (__directory ~ '/' ~ item) is not link_exists
      vars:
        # There, the file would be mistaken for the application's.
        __is_in_application: "{{ __init_repository is defined or (__init.options.source or '-') | expanduser | realpath == __directory }}"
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
            env_file: "{{ __init.options.env_file }}"
          when: __inspected.proposal is defined

        - name: Create random secrets
          celery_platform.stack.generate_secrets:
            inventory: "{{ __inventory_path }}"
          when: not ansible_check_mode

    - name: Show the next steps
      vars:
        __kept: "{{ __written.results | reject('changed') | map(attribute='item') if __directory == '.' | realpath else [] }}"
        __steps: |-
          {% for line in __inspected.summary | default([]) %}
          {{ line }}
          {% endfor %}
          {% if 'ansible.cfg' in __kept %}
          ansible.cfg exists and was not changed. Compare it with the recommended settings in docs/how-to/installation.md.
          {% endif %}
          {% if '.gitignore' in __kept %}
          .gitignore exists and was not changed. Make sure that it covers your vault password file, private keys and .vault.yml.*
          {% endif %}
          {% if 'requirements.txt' in __kept %}
          requirements.txt exists and was not changed. The controller needs: {{ __files['requirements.txt'].split() | join(' ') }}
          {% elif lookup('ansible.builtin.env', 'CELERY_PLATFORM_PARTS') == '' %}
          Install the controller's packages: pip install {{ '-r requirements.txt' if __written.results | length == __files | length
            else __files['requirements.txt'].split() | map('quote') | join(' ') }}
          {% endif %}
          {% if __existing.stat.exists and __inspected.proposal is defined %}
          {{ __shown }} was not changed. Differences from its group_vars/all/main.yml:{{ '' if __inspected.differences else ' none' }}
          {% for line in __inspected.differences %}
            - {{ line }}
          {% endfor %}
          {% elif __existing.stat.exists %}
          {{ __shown }} exists and was not changed. To create the example elsewhere, run: celery-stack init --directory <directory>
          {% else %}
          {% if not (__init.options.host or __init.options.lab) %}
          Put your host in {{ __shown }}/hosts.yml.
          {% elif not __init.options.lab %}
          The deploy connects as {{ __login }}@{{ __address }}, which was not tried. Change that in {{ __shown }}/hosts.yml.
          {% endif %}
          {% if __inspected.proposal is defined %}
          Review the application's settings in {{ __shown }}/group_vars/all/main.yml. Then deploy:
          {% else %}
          Describe your application in {{ __shown }}/group_vars/all/main.yml, or keep the example. Then deploy:
          {% endif %}
            celery-stack {{ '' if __inventory == 'inventory' else '-i ' ~ __shown | quote ~ ' ' }}deploy
          {% if __init_questions is not defined %}
          Without that command: ansible-playbook -i {{ __inventory | quote }} celery_platform.stack.site
          {% endif %}
          Before you commit, encrypt the secrets, and from then on add --ask-vault-pass:
            celery-stack vault encrypt {{ (__shown ~ '/group_vars/all/vault.yml') | quote }}
          {% endif %}
          {% for question in __inspected.undecided | default([]) %}
          {% if loop.first %}
          The inspection of the application could not decide these{{ ', which the inventory may already settle' * __existing.stat.exists }}:
          {% endif %}
            - {{ question }}
          {% endfor %}
          The manual is in {{ 'docs' | celery_platform.stack.collection_path }}
      # Without an ansible.cfg, Ansible prints a string with its line breaks escaped.
      ansible.builtin.debug:
        msg: "{{ __steps.splitlines() }}"
