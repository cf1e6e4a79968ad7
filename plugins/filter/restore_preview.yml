---
DOCUMENTATION:
  name: restore_preview
  author: Celery Platform
  short_description: Describe a backup before it is restored (internal)
  description: Also describes the running Redis if it holds tasks. If the backup holds none, lists the earlier backups.
  positional: _input, path, index_name, now, files, is_broker
  options:
    _input:
      description: The result of M(celery_platform.stack.redis_load) in check mode.
      type: dict
      required: true
    path:
      description: The backup's path on the controller.
      type: str
      required: true
    index_name:
      description: The name of the index file in the backup's directory.
      type: str
      required: true
    now:
      description: The current time, in seconds since the epoch.
      type: float
      required: true
    files:
      description: The backups to offer, newest first. By default, all in the backup's directory.
      type: list
      elements: str
    is_broker:
      description: Whether Redis is the broker of any application. If not, only results are expected.
      type: bool
      default: true

EXAMPLES: |
  - name: Describe a backup before it is restored
    ansible.builtin.debug:
      msg: "{{ preview | celery_platform.stack.restore_preview(backup_file, 'index.json', now().timestamp()) }}"

RETURN:
  _value:
    description: The description.
    type: str
