---
# Lets the hosts that --limit selects finish their tasks and accept no new ones. This outlasts reboots and deploys.
#   -e drain_state=active   accept tasks again
- name: Read which hosts belong to the deployment
  import_playbook: ../stages/identity.yml

- name: Drain or undrain a host
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  vars:
    __drain_applications: "{{ __site.machine_names | map('extract', hostvars) | selectattr('celery_app_name', 'defined')
      | map(attribute='celery_app_name') | unique }}"
    __drain_staying: "{{ groups['celery_worker'] | select('in', __celery_app.hosts) | reject('in', ansible_play_hosts_all)
      | map('extract', hostvars) | map(attribute='celery_worker_list', default=[{'queues': ['default']}]) | flatten }}"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options
      celery_platform.stack._operation:
        name: drain
        call: drain.plan
        facts: {hosts: "{{ ansible_play_hosts_all }}", limited: "{{ ansible_limit is defined }}"}
      run_once: true
      register: __drain
      tags: [always]

    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
        operation: "{{ __drain.operation }}"
      tags: [always]

    - name: Read the active tasks
      ansible.builtin.command:
        argv: [timeout, "60", celery-exec, --application, "{{ item }}", celery, inspect, active, --json, --timeout=3,
               "--destination={{ [inventory_hostname] | celery_platform.stack.worker_names(groups, hostvars) | join(',') }}"]
      loop: "{{ __drain_applications }}"
      register: __drain_tasks
      changed_when: false
      # The command fails if no worker runs or the broker is down. The host must be drained in those cases too.
      failed_when: false
      check_mode: false
      when: __drain.drains

    - name: Read which queues are left without workers
      celery_platform.stack._operation:
        name: drain
        call: drain.preview
        facts:
          host: "{{ inventory_hostname }}"
          replies: "{{ __drain_tasks.results }}"
          now: "{{ now().timestamp() }}"
          workers: "{{ celery_worker_list }}"
          staying: "{{ __drain_staying }}"
      register: __drain_preview
      when: __drain.drains

    - name: Show the active tasks and the queues left without workers
      ansible.builtin.debug:
        msg: "{{ __drain_preview.text }}"
      when: __drain.drains

    # --limit excludes the other hosts from the play.
    - name: Read the releases of all hosts of this machine's applications
      celery_platform.stack._running_releases:
      delegate_to: "{{ item }}"
      loop: "{{ __celery_app.machine_fleets.values() | flatten }}"
      ignore_unreachable: true
      register: __drain_releases
      when: not __drain.drains

    - name: Check that the host has the release of the other hosts
      celery_platform.stack._operation:
        name: drain
        call: drain.require_fleet_release
        facts:
          names: "{{ __site.machine_names }}"
          fleets: "{{ __celery_app.machine_fleets }}"
          listings: "{{ __drain_releases.results }}"
      when: not __drain.drains

    - name: Drain or undrain the host
      celery_platform.stack.celery_drain:
        state: "{{ __drain.options.state }}"
        note: since {{ now(utc=true, fmt='%Y-%m-%d %H:%M') }} UTC, by {{ lookup('ansible.builtin.env', 'USER') | default('root', true) }}
      register: __drained

    - name: Show the drain state
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }} {{ ('is drained' if __drain.drains else 'accepts tasks again') if __drained is changed
          else ('was already drained' if __drain.drains else 'was already accepting tasks') }}."
