---
DOCUMENTATION:
  name: redis_quote
  author: Celery Platform
  short_description: Quote an argument for redis.conf or sentinel.conf
  description: Fails for control characters.
  positional: _input
  options:
    _input:
      description: The value.
      type: raw
      required: true

EXAMPLES: |
  - name: Quote an argument for redis.conf or sentinel.conf
    ansible.builtin.debug:
      msg: "{{ 'two words' | celery_platform.stack.redis_quote }}"
  # Result: '"two words"'

RETURN:
  _value:
    description: The value in double quotes.
    type: str
