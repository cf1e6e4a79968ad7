---
# Saves what Redis holds, encrypted, into a folder on this machine: tasks that wait or are scheduled, dead letters, results. A replica is
# asked, if there is one. What RabbitMQ holds cannot be read without taking it: its quorum queues keep each message on three hosts.
- name: Check the inventory
  hosts: "{{ 'all' if groups['all'] else 'localhost' }}"
  gather_facts: false
  tasks:
    - name: Check that the run includes a Redis host
      ansible.builtin.import_tasks: tasks/redis_host.yml

- name: Create a Redis backup on the controller
  hosts: redis
  become: true
  gather_facts: false
  tasks:
    - name: Create a Redis backup on the controller
      ansible.builtin.import_role:
        name: redis
        tasks_from: backup.yml
        rolespec_validate: false

    # A site comes back from these and the backup: the vault, and the CA in pki/.
    - name: Check for uncommitted inventory files
      ansible.builtin.command:
        argv: [git, -C, "{{ inventory_dir }}", ls-files, --others, --modified, --exclude-standard]
        expand_argument_vars: false
      delegate_to: localhost
      vars: {ansible_become: false}
      run_once: true
      changed_when: false
      # An inventory need not be in git.
      failed_when: false
      check_mode: false
      register: __backup_changes

    - name: Show uncommitted inventory files
      ansible.builtin.debug:
        msg: "The backup does not include the inventory. Commit these files: {{ __backup_changes.stdout_lines | join(', ') }}"
      run_once: true
      when: __backup_changes.stdout | default('') | length > 0
