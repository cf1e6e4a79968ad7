---
# Runs `__celery_app_commands.list` in the revision `__celery_app_commands.revision`. `__celery_app_commands.kind` names them in messages.
- name: Run the deploy or rollback commands
  ansible.builtin.command:
    cmd: celery-exec --application {{ celery_app_name }} {{ item }}
    expand_argument_vars: false
    # With a path that cannot exist, check mode reports a change instead of skipping the task.
    creates: /dev/null/commands
  environment:
    CELERY_REVISION: "{{ __celery_app_commands.revision }}"
  loop: "{{ __celery_app_commands.list }}"
  loop_control:
    # A rendered command can hold a secret.
    label: command {{ ansible_loop.index }}
    extended: true
    break_when: __celery_app_commands_run is failed
  changed_when: true
  register: __celery_app_commands_run
  # The next task reports the failure, together with the commands that succeeded.
  ignore_errors: true

- name: Check that the commands succeeded
  ansible.builtin.fail:
    msg: "{{ __celery_app_commands_run.results | celery_platform.stack.commands_report(__celery_app_commands.kind)
      if __celery_app_commands_run.results is defined else __celery_app_commands_run.msg }}"
  when: __celery_app_commands_run is failed

- name: Show the commands at the end of the run
  celery_platform.stack._outcome:
    commands: celery_app_{{ __celery_app_commands.kind }}_commands
