---
# After the next revision was checked, and before any deploy command or switch. The preflight has compared the settings; this adds the code.
- name: Check that the new revision reads all stored data
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  any_errors_fatal: true
  tags: [celery_app, celery_worker, celery_beat, celery_worker_start, celery_beat_start]
  tasks:
    - name: Stop if no host has a new revision
      ansible.builtin.meta: end_play
      when: ansible_play_hosts | map('extract', hostvars) | map(attribute='__celery_app_checked.new_revision', default=false) is not any

    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the stored data
      ansible.builtin.import_tasks: tasks/guard_next_revision.yml
