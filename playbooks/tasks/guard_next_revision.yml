---
# One host of each application is enough: the first that still runs another revision. On the application's first host, the check has
# already compared them.
- name: Read the current and the next revision
  celery_platform.stack.celery_deployed:
    compare: "{{ celery_app_name }}"
  become: true
  when:
    - __celery_app_checked.new_revision | default(false)
    - not __celery_app_checked.revisions
    - not ansible_check_mode
    - inventory_hostname == __celery_app.hosts | select('in', ansible_play_hosts) | map('extract', hostvars)
      | selectattr('__celery_app_checked.new_revision', 'defined') | selectattr('__celery_app_checked.new_revision')
      | map(attribute='inventory_hostname') | first
  register: __stored_revisions

- name: Read the revisions that the check has compared
  ansible.builtin.set_fact:
    __stored_revisions: "{{ __celery_app_checked.revisions }}"
  when: __celery_app_checked.revisions.wanted is defined

- name: Check the stored data
  ansible.builtin.import_tasks: guard_stored_data.yml
