---
DOCUMENTATION:
  name: nginx_quote
  author: Celery Platform
  short_description: Quote a parameter for the nginx configuration
  description: Fails for control characters, and for dollar signs, which nginx cannot escape.
  positional: _input
  options:
    _input:
      description: The value.
      type: raw
      required: true

EXAMPLES: |
  - name: Quote a parameter for the nginx configuration
    ansible.builtin.debug:
      msg: "{{ 'Celery Platform' | celery_platform.stack.nginx_quote }}"
  # Result: '"Celery Platform"'

RETURN:
  _value:
    description: The value in double quotes.
    type: str
