---
# Shows what a backup holds, and adds it to Redis while the workers are drained. The next run finishes an interrupted one.
#   -e redis_restore_file=<path>   the backup; by default, this deployment's newest
#   -e redis_restore_origin=<id>   also if the backup belongs to the deployment with this ID
#   -e redis_restore_merge=true    also if Redis already holds tasks
#   -e redis_restore_again=true    also the tasks that an earlier restore of the same backup has added
- name: Read which hosts belong to the deployment
  import_playbook: ../stages/identity.yml

- name: Check the inventory
  hosts: "{{ 'celery_platform' if groups['celery_platform'] | default([]) else 'localhost' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options, and that the run includes a Redis host
      celery_platform.stack._operation:
        name: restore
        call: backup.require_redis
        facts: {redis: "{{ groups['redis'] | default([]) }}", hosts: "{{ ansible_play_hosts }}"}
      run_once: true

# One play that collects its errors and fails at the end: Ansible would otherwise stop with the workers drained.
- name: Restore the backup
  hosts: "{{ groups | celery_platform.stack._hosts('redis:celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  ignore_unreachable: true
  vars:
    __restore_note: for a restore
    __restore_has_workers: "{{ 'celery_worker' in group_names or 'celery_beat' in group_names }}"
  tasks:
    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
      tags: [always]

    - name: Check the backup and the target Redis
      ansible.builtin.import_role:
        name: celery_platform.stack.redis
        tasks_from: restore_check.yml
        rolespec_validate: false

    - name: Read whether there is anything to restore
      celery_platform.stack._operation: &plan
        name: restore
        call: restore.plan
        facts: {check: "{{ ansible_check_mode }}"}
        by_host: {previews: __redis_preview, errors: __redis_restore_error}
      run_once: true
      register: __restore

    - name: Show that the workers are being drained
      ansible.builtin.debug:
        msg: Draining the workers. If this run is interrupted, run the same command again to finish it and undrain them.
      run_once: true
      when: __restore.restores

    - name: Drain the workers
      when: __restore_has_workers and __restore.restores
      block:
        - name: Drain the host
          celery_platform.stack.celery_drain:
            state: drained
            note: "{{ __restore_note }}, since {{ now(utc=true, fmt='%Y-%m-%d %H:%M') }} UTC"
      rescue:
        - name: Read the error
          ansible.builtin.set_fact:
            __redis_restore_error: "Nothing was restored, because {{ inventory_hostname }} cannot be drained:
              {{ ansible_failed_result.msg }}"

    - name: Read whether a failed drain prevents the restore
      celery_platform.stack._operation: *plan
      run_once: true
      register: __restore

    - name: Restore the backup
      ansible.builtin.import_role:
        name: celery_platform.stack.redis
        tasks_from: restore.yml
        rolespec_validate: false
      when: inventory_hostname == __redis_target.host and __restore.restores

    # Also after a failure, and where an interrupted restore has drained the host. An operator's drain has a different note.
    - name: Undrain the workers
      celery_platform.stack.celery_drain:
        state: active
        only_note: "{{ __restore_note }}"
      when: __restore_has_workers and not ansible_check_mode
      register: __restore_undrained
      ignore_errors: true

    - name: Remove the decrypted backup
      ansible.builtin.import_role:
        name: celery_platform.stack.redis
        tasks_from: restore_cleanup.yml
        rolespec_validate: false

    - name: Create the report
      celery_platform.stack._operation:
        name: restore
        call: restore.report
        facts: {note: "{{ __restore_note }}"}
        by_host: {errors: __redis_restore_error, undrained: __restore_undrained}
      run_once: true
      register: __restore_report

    - name: Show the hosts that stay drained
      ansible.builtin.debug:
        msg: "{{ __restore_report.text }}"
      run_once: true
      when: __restore_report.text | length > 0

    - name: Check that the restore succeeded
      ansible.builtin.fail:
        msg: "{{ __restore_report.error }}"
      run_once: true
      when: __restore_report.error | length > 0
