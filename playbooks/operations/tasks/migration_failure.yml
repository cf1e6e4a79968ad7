---
# The rescue of each step of stages/cutover.yml. Ansible would end the run at a failed play, so the failure is reported after the rollback.
- name: Read the error
  ansible.builtin.set_fact:
    __migrate_error: "{{ __place }}{{ ['msg', 'stdout', 'stderr', 'module_stderr']
      | select('in', __result) | map('extract', __result) | select | join('\n') | trim | truncate(6000) }}"
  vars:
    # The outcome of a failed switch already names its hosts.
    __place: "{{ '' if __celery_app_outcome is defined else inventory_hostname ~ ': ' ~ ansible_failed_task.name ~ ': ' }}"
    __result: "{{ ansible_failed_result if not ansible_failed_task.no_log else {'msg': 'The output is hidden by no_log.'} }}"
  when: ansible_failed_result is defined

- name: Stop the switch
  ansible.builtin.add_host:
    name: "{{ __migrate.host }}"
    groups: [_migrate_failed]
  changed_when: false

- name: Restore the hosts that any_errors_fatal has marked as failed
  ansible.builtin.meta: clear_host_errors
