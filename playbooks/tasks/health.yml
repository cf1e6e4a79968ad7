---
# The deploy has succeeded, so neither a problem nor a failed check changes its exit status.
- name: Check the status
  vars: {__operation_name: status}
  block:
    - name: Run the operation
      ansible.builtin.import_tasks: ../operations/tasks/operate_round.yml

    - name: Show the health at the end of the run
      celery_platform.stack._outcome:
        health: "{{ __operation.extra.health }}"
      run_once: true
  rescue:
    - name: Show that the health is unknown
      celery_platform.stack._outcome:
        health:
          summary: Unknown, because the check has failed.
          problems: ["{{ ansible_failed_result.msg | default('') }}"]
          nonblocking_problems: []
