---
DOCUMENTATION:
  name: backup_table
  author: Celery Platform
  short_description: Format the contents of a backup as a table (internal)
  description: Shows the tasks, dead letters and results of at most 20 applications.
  positional: _input, is_broker
  options:
    _input:
      description: The counts by application, as in C(saved) from M(celery_platform.stack.redis_dump).
      type: dict
      required: true
    is_broker:
      description: Whether Redis is the broker of any application. If not, only results are expected.
      type: bool
      default: true

EXAMPLES: |
  - name: Format the contents of a backup as a table
    ansible.builtin.debug:
      msg: "{{ dump.saved | celery_platform.stack.backup_table }}"

RETURN:
  _value:
    description: The table.
    type: str
