---
# After the next revision was checked, and before any deploy command or switch. The preflight has compared the settings; this adds the code.
- name: Check that the new revision reads all stored data
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  tags: [celery_app, celery_worker, celery_beat, celery_worker_start, celery_beat_start]
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    # One host of each application is enough: the first that still runs another revision.
    - name: Read the current and the next revision
      celery_platform.stack.celery_deployed:
        compare: "{{ celery_app_name }}"
      become: true
      when:
        - __celery_app_checked.new_revision | default(false)
        - not ansible_check_mode
        - inventory_hostname == site_app_hosts | select('in', ansible_play_hosts) | map('extract', hostvars)
          | selectattr('__celery_app_checked.new_revision', 'defined') | selectattr('__celery_app_checked.new_revision')
          | map(attribute='inventory_hostname') | first
      register: __stored_revisions

    - name: Check the stored data
      ansible.builtin.import_tasks: tasks/guard_stored_data.yml
