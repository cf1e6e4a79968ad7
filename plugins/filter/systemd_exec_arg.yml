---
DOCUMENTATION:
  name: systemd_exec_arg
  author: Celery Platform
  short_description: Escape an argument of a systemd command line
  description: The result has no quotes, so it can follow C(--option=). Do not use it for the executable. Fails for
    an empty value and control characters.
  positional: _input
  options:
    _input:
      description: The argument, or a part of it.
      type: raw
      required: true

EXAMPLES: |
  - name: Escape an argument of a systemd command line
    ansible.builtin.debug:
      msg: "{{ 'celery@%h' | celery_platform.stack.systemd_exec_arg }}"
  # Result: 'celery@%%h'

RETURN:
  _value:
    description: The escaped argument.
    type: str
