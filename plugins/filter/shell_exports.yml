---
DOCUMENTATION:
  name: shell_exports
  author: Celery Platform
  short_description: Format variables as shell export statements
  description: Values are quoted for a POSIX shell.
  positional: _input
  options:
    _input:
      description: The variables.
      type: dict
      required: true

EXAMPLES: |
  - name: Format variables as shell export statements
    ansible.builtin.debug:
      msg: "{{ {'GREETING': 'hello world'} | celery_platform.stack.shell_exports }}"
  # Result: "export GREETING='hello world'\n"

RETURN:
  _value:
    description: One statement for each variable.
    type: str
