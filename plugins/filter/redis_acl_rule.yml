---
DOCUMENTATION:
  name: redis_acl_rule
  author: Celery Platform
  short_description: Fill in the placeholders of a Redis ACL rule (internal)
  description: The values come from P(celery_platform.stack.redis_scopes#filter). Fails for an unknown placeholder.
  positional: _input, prefix, database, queues, queue_keys
  options:
    _input:
      description: The rule, with the placeholders C({prefix}), C({database}) and those of O(queue_keys).
      type: str
      required: true
    prefix:
      description: The prefix of the application's keys.
      type: str
      required: true
    database:
      description: The number of its database.
      type: int
      required: true
    queues:
      description: The names of its queues.
      type: list
      elements: str
      required: true
    queue_keys:
      description: Key patterns by placeholder. Each is repeated for every queue, with C({prefix}) and C({queue})
        filled in. The default is the collection's own table.
      type: dict

EXAMPLES: |
  - name: Fill in the placeholders of a Redis ACL rule
    ansible.builtin.debug:
      msg: "{{ '{keys} +llen' | celery_platform.stack.redis_acl_rule('shop:', 0, ['mail'], {'keys': '~{prefix}{queue}'}) }}"
  # Result: '~shop:mail +llen'

RETURN:
  _value:
    description: The rule.
    type: str
