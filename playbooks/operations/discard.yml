---
# Deletes the tasks and dead letters that `celery-stack status` reports as unread: those of removed applications, queues and brokers.
#   -e discard_sure=yes   without it, the data is only listed
- name: Read which hosts belong to the deployment
  import_playbook: ../hosts.yml

- name: Remove tasks that no worker will read
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    # An absent host may run the only worker for some of the data.
    - name: Check the options, and that the run includes all hosts
      celery_platform.stack._operation:
        name: discard
        call: guards.require_all
        facts: {members: "{{ groups['celery_platform'] }}", hosts: "{{ ansible_play_hosts }}"}
      run_once: true
      register: __discard_checked
      tags: [always]

    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
      become: true
      when: __discard_checked.options.sure
      tags: [always]

    - name: Read the unread data
      ansible.builtin.import_tasks: ../tasks/find_unread_data.yml

    - name: Check that the deletion is confirmed
      celery_platform.stack._operation:
        name: discard
        call: discard.plan
        facts:
          unread: "{{ __stored_unread }}"
          redis: "{{ groups['redis'] | default([]) }}"
          rabbitmq: "{{ groups['rabbitmq'] | default([]) }}"
          check: "{{ ansible_check_mode }}"
      run_once: true
      register: __discard

    - name: Remove the unread data
      celery_platform.stack.stored_data:
        discard: "{{ __discard.rows[inventory_hostname] }}"
        redis: "{{ __redis.server if 'redis' in group_names else omit }}"
        rabbitmq: "{{ __rabbitmq.node if 'rabbitmq' in group_names else omit }}"
      become: true
      when: inventory_hostname in __discard.rows

    - name: Show the deleted data
      ansible.builtin.debug:
        msg: "{{ __discard.text }}"
      run_once: true

    - name: Check that no unread data remains
      ansible.builtin.fail:
        msg: "{{ __discard.unresolved }}"
      when: __discard.unresolved | length > 0
      run_once: true
