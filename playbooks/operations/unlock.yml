---
# Removes the deploy lock from all reachable hosts. If its holder still runs, it stops before one of its next tasks.
- name: Read which hosts belong to the deployment
  import_playbook: ../hosts.yml
  vars: {__site_only_recorded_hosts: true}

- name: Remove the deploy lock
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Check which hosts are reachable
      ansible.builtin.import_tasks: tasks/skip_unreachable.yml

    - name: Remove the deploy lock
      celery_platform.stack.deploy_lock:
        state: absent
      become: true
      register: __unlock

    - name: Show whose lock was removed
      ansible.builtin.debug:
        msg: |-
          {% for holder in __holders %}
          {{ 'Would remove' if ansible_check_mode else 'Removed' }} the deploy lock of {{ holder }}.
          {% endfor %}
          {{ 'If that run is still alive, it finishes its current task and stops.' if __holders else 'No run holds the deploy lock.' }}
      vars:
        __holders: "{{ ansible_play_hosts | map('extract', hostvars, ['__unlock', 'holders']) | flatten | unique }}"
      run_once: true
