---
- name: Check the options and the answers
  celery_platform.stack._operate:
    step: plan
  run_once: true
  register: __operation

- name: Run a round of the operation
  when: __operation.asked | length > 0
  become: true
  # In check mode, the operation makes only calls that change nothing.
  check_mode: false
  vars:
    # After a lost connection, Ansible would run a change a second time.
    ansible_ssh_retries: 0
  block:
    - name: Run the calls of each host
      celery_platform.stack._operate:
        step: ask
      when: inventory_hostname in __operation.asked

    - name: Run the calls of hosts that --limit excludes
      celery_platform.stack._operate:
        step: ask
      # Ansible evaluates the loop even if a condition on the playbook's import has skipped the plan.
      loop: "{{ __operation.asked | default([]) | reject('in', ansible_play_hosts_all) }}"
      delegate_to: "{{ item }}"
      run_once: true

- name: Run the next round
  ansible.builtin.include_tasks: operate_round.yml
  when: __operation.asked | length > 0
