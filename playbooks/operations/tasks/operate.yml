---
# Runs the on-call operation `__operation_name`, and shows its report. The play must not have any_errors_fatal, because these operations
# are needed most while a host is down.
- name: Read the shared variables
  ansible.builtin.import_role:
    name: celery_platform.stack.site

- name: Run the operation
  ansible.builtin.import_tasks: operate_round.yml

- name: Show the report
  ansible.builtin.debug:
    msg: "{{ __operation.output }}"
  when: __operation.output != ''
  run_once: true

- name: Check that the host is reachable, or follow its log
  celery_platform.stack._operate:
    step: finish
  become: true
  check_mode: false
  when: inventory_hostname in __operation.lost or inventory_hostname in __operation.extra.follow | default([])

- name: Check that no problems were found
  ansible.builtin.fail:
    msg: "{{ __operation.problems | join('\n') }}"
  when: __operation.problems | length > 0
  run_once: true
