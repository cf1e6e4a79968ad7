---
- name: Check that this machine can run a lab
  hosts: "{{ 'localhost' if groups.lab | default([]) else '!all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role: {name: celery_platform.stack.site, rolespec_validate: false}

    - name: Check that the lab has no real host
      celery_platform.stack._check_lab:
        starting: true
      when: lab_state | default('started') != 'absent'

    - name: Check that this machine can run a lab
      ansible.builtin.fail:
        msg: >-
          The environment {{ lookup('celery_platform.stack._environment').name }} runs its hosts as local containers,
          which requires root on a Debian machine. To deploy to your own hosts instead, run: celery-stack init --directory inventories/shop
      when: lookup('ansible.builtin.pipe', 'command -v apt-get >/dev/null && id -u || echo none') != '0'

# A mistake in the settings is told before the minute that the hosts take to start. What only a host can tell is judged later,
# by site.yml.
- name: Create missing lab secrets
  import_playbook: operations/generate_secrets.yml
  when:
    - groups['lab'] | default([]) | length > 0
    - lab_state | default('started') == 'started'

- name: Configure the lab host variables
  hosts: "{{ groups | celery_platform.stack._hosts('lab') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars:
    # Ansible evaluates it for every task, and it may be among the secrets that this play reads.
    ansible_become_password: ""
  tasks:
    - name: Read the generated secrets
      ansible.builtin.include_vars: "{{ __vault }}"
      vars:
        __vault: "{{ hostvars['localhost'].__secrets.vault | default('') }}"
      no_log: true
      when:
        - lab_state | default('started') == 'started'
        - __vault is file

    # In place of the one that Podman will give to the host: nobody's (RFC 5737).
    - name: Configure a placeholder address
      ansible.builtin.set_fact:
        ansible_host: 192.0.2.{{ lab_host_number }}
      when: hostvars[inventory_hostname].ansible_host is not defined

- name: Check the settings that do not depend on the hosts
  import_playbook: preflight.yml
  vars:
    check_settings_without_hosts: true
  when:
    - groups['lab'] | default([]) | length > 0
    - lab_state | default('started') == 'started'

- name: Start or stop the lab hosts
  hosts: "{{ 'localhost' if groups.lab | default([]) or lab_state | default('started') != 'started' else '!all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  connection: local
  gather_facts: false
  vars:
    ansible_become: false
    ansible_pipelining: true
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  roles:
    - role: celery_platform.stack.lab
