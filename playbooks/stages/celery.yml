---
# Without max_fail_percentage, an unreachable host would let the later plays run after a failure, and would decide the exit status.
- name: Run the deploy commands
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  max_fail_percentage: 0
  tasks:
    - name: Copy the pauses to a new broker
      ansible.builtin.import_tasks: ../tasks/copy_pauses.yml
      tags: [celery_app, celery_worker, celery_beat, celery_worker_start, celery_beat_start]

    - name: Stop if no host is new, no pause was lost and no command is due
      ansible.builtin.meta: end_play
      when:
        - ansible_play_hosts | map('extract', hostvars) | map(attribute='__celery_app_checked.commands_due', default=true) is not any
        - __data_loss.pauses | default({}) | length == 0
      tags: [always]

    - name: Check that the application starts on new hosts
      ansible.builtin.include_role:
        name: celery_platform.stack.celery_app
        tasks_from: check.yml
        apply:
          tags: [always]
      when:
        - not __probe.deployed
        - not ansible_check_mode
      tags: [celery_app, celery_worker, celery_beat, celery_worker_start, celery_beat_start]

    # On a new host, the application may load only after the build commands, which the check has run.
    - name: Copy the pauses that the broker has lost
      celery_platform.stack._copy_pauses:
        application: "{{ celery_app_name }}"
        queues: "{{ __celery_app.queue_names }}"
        pauses: "{{ __data_loss.pauses[celery_app_name] }}"
        revision: "{{ 'next' if __celery_app_checked.new_revision | default(false) else 'current' }}"
      when:
        - celery_app_name in __data_loss.pauses | default({})
        - inventory_hostname == __celery_app.first_host
        - __celery_app_checked.new_revision | default(false) or __celery_app.deployed
      tags: [always]

    - name: Run the deploy commands
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: migrate.yml
      tags: [celery_app, celery_worker, celery_beat, celery_worker_start, celery_beat_start]

# Stop the old beat before another host starts one. Otherwise both would send each periodic task.
- name: Stop beat on hosts outside the celery_beat group
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform:!celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Stop beat
      celery_platform.stack.systemd_units:
        units:
          - {name: "celery-{{ celery_app_name }}-beat.service", state: stopped}
      when:
        - celery_app_name is defined
        - __fresh_probe.traced_units is not defined or 'celery-' ~ celery_app_name ~ '-beat.service' in __fresh_probe.traced_units
      tags: [celery_beat, celery_beat_start]

- name: Start the new revision, host by host
  hosts: "{{ groups | celery_platform.stack._switch_order(hostvars | default(none)) }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  serial: "{{ groups | celery_platform.stack._batch_sizes(hostvars | default({})) }}"
  any_errors_fatal: true
  max_fail_percentage: 0
  tasks:
    - name: Show the order of the hosts at the end of the run
      celery_platform.stack._outcome:
        batch: "{{ ansible_play_batch }}"
      tags: [celery_app, celery_worker, celery_beat, celery_worker_start, celery_beat_start]

    - name: Start the new revision
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: activate.yml
      vars:
        __celery_app_finishes_later: true
      when: not ansible_check_mode or __celery_app.deployed
      tags: [celery_app, celery_worker, celery_beat, celery_worker_start, celery_beat_start]

- name: Wait for busy workers
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  max_fail_percentage: 0
  tasks:
    - name: Stop if no worker is finishing tasks, and no host was migrated
      ansible.builtin.meta: end_play
      when:
        - ansible_play_hosts | map('extract', hostvars) | map(attribute='__celery_app_activated.pending', default='') is not any
        - __probe.legacy_hosts | length == 0
      tags: [always]

    - name: Wait for busy workers
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: finish.yml
        rolespec_validate: false
      tags: [celery_app, celery_worker, celery_beat, celery_worker_start, celery_beat_start]

    - name: Restore tasks after a migration of the hosts' layout
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: requeue_legacy.yml
        rolespec_validate: false
      tags: [celery_app, celery_worker, celery_beat, celery_worker_start, celery_beat_start]
