---
DOCUMENTATION:
  name: environment_file
  author: Celery Platform
  short_description: Quote a value for a systemd environment file
  description: Line breaks are allowed. Fails for other types than strings, NUL, surrogates and Unicode noncharacters.
  positional: _input
  options:
    _input:
      description: The value.
      type: str
      required: true

EXAMPLES: |
  - name: Quote a value for a systemd environment file
    ansible.builtin.debug:
      msg: "{{ 'two words' | celery_platform.stack.environment_file }}"
  # Result: '"two words"'

RETURN:
  _value:
    description: The value in double quotes.
    type: str
