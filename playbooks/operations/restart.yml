---
# Restarts one host and one service at a time. Workers finish their running tasks first. A failure stops the run.
#   -e restart_workers=<name>,…   workers, companions or beat; by default, all workers
#   -e restart_application=<name>
- name: Read which hosts belong to the deployment
  import_playbook: ../stages/identity.yml

- name: Check the workers to restart
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Read the services of each host
      ansible.builtin.set_fact:
        __restart_host: ["{{ inventory_hostname }}", "{{ celery_app_name }}", "{{ __celery_app.service_names }}"]
      when: "'celery_worker' in group_names or 'celery_beat' in group_names"

    - name: Check the options
      celery_platform.stack._operation:
        name: restart
        call: restart.plan
        facts:
          hosts: "{{ ansible_play_hosts | map('extract', hostvars) | map(attribute='__restart_host', default=[]) | select }}"
      run_once: true
      register: __plan

    - name: Check which hosts are reachable
      ansible.builtin.ping:
      any_errors_fatal: false
      when: inventory_hostname in __plan.units

    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
        details: "{{ __plan.details }}"
      become: true
      when: inventory_hostname in __plan.units
      tags: [always]

- name: Restart the workers, host by host
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Check that no earlier host became unreachable
      ansible.builtin.import_role:
        name: celery_platform.stack.common
        tasks_from: turn.yml

    - name: Restart the workers
      when: inventory_hostname in __plan.units
      block:
        - name: Check whether the host is drained
          ansible.builtin.stat:
            path: /etc/celery/drained.prom
          register: __drained

        # The unit waits for the running tasks, and counts as started only when the new worker consumes.
        - name: Restart the workers
          ansible.builtin.systemd_service:
            name: "{{ item }}"
            state: restarted
          loop: "{{ __plan.units[inventory_hostname] }}"
          when: not __drained.stat.exists

        - name: Show the restarted workers
          ansible.builtin.debug:
            msg: >-
              {{ inventory_hostname }}: {{ 'skipped, because the host is drained' if __drained.stat.exists
              else ('would restart ' if ansible_check_mode else 'restarted ') ~ __plan.units[inventory_hostname] | join(', ') }}
