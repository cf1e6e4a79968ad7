---
# Writes a Molecule scenario that tests an environment's settings on lab hosts. docs/how-to/molecule.md describes it.
#   -i localhost, -e scenario_inventory=<path>   the environment. With its own inventory, Ansible would ask for the vault password
- name: Create a Molecule scenario
  hosts: localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
    __files: [molecule.yml, create.yml, destroy.yml, group_vars/all.yml, tests/test_deployment.py]
    __needs_playbook: "{{ (__scenario.project ~ '/' ~ __scenario.playbook) is not file }}"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options
      celery_platform.stack._operation:
        name: scenario
      register: __checked

    - name: Check that the environment can become a lab
      celery_platform.stack._scenario:
        new: true
        name: "{{ __checked.options.name }}"
        inventory: "{{ scenario_inventory | default(lookup('celery_platform.stack._environment').source) }}"
        playbook: "{{ __checked.options.playbook | default('site.yml', true) }}"
        source: "{{ __checked.options.source }}"
      register: __scenario

    - name: Create the scenario's directories
      ansible.builtin.file:
        path: "{{ __scenario.directory }}/{{ item }}"
        state: directory
        mode: "0755"
      loop: [group_vars, tests]

    - name: Create the scenario's files
      ansible.builtin.template:
        src: "{{ ('playbooks/files/scenario/' ~ item | basename ~ '.j2') | celery_platform.stack.collection_path }}"
        dest: "{{ __scenario.directory }}/{{ item }}"
        mode: "0644"
        force: false
      loop: "{{ __files + (['converge.yml'] if __needs_playbook else []) }}"

    - name: Show the next steps
      ansible.builtin.debug:
        msg: |-
          The scenario molecule/{{ __checked.options.name }} converges {{ __scenario.playbook }} with the settings of
          {#- #} {{ __scenario.inventory }}.
          {% for remark in __scenario.remarks %}
            - {{ remark }}
          {% endfor %}
          Your own plays are not filtered. Tag the tasks that call real services with molecule-notest.
          As root on Debian, in {{ __scenario.project }}, run:
            $ molecule test{{ '' if __checked.options.name == 'default' else ' -s ' ~ __checked.options.name }}
