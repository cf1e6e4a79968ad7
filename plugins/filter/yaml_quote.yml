---
DOCUMENTATION:
  name: yaml_quote
  author: Celery Platform
  short_description: Quote a string for YAML
  description: The value stays a string even if it looks like a boolean, a number or null. Fails for control characters.
  positional: _input
  options:
    _input:
      description: The value.
      type: raw
      required: true

EXAMPLES: |
  - name: Quote a string for YAML
    ansible.builtin.debug:
      msg: "{{ 'no' | celery_platform.stack.yaml_quote }}"
  # Result: '"no"'

RETURN:
  _value:
    description: The value in double quotes.
    type: str
