---
DOCUMENTATION:
  name: systemd_value
  author: Celery Platform
  short_description: Escape the value of a systemd unit setting
  description: Doubles percent signs. Fails for control characters, whitespace at either end, and a trailing backslash.
  positional: _input
  options:
    _input:
      description: The value of a setting such as C(Description=).
      type: raw
      required: true

EXAMPLES: |
  - name: Escape the value of a systemd unit setting
    ansible.builtin.debug:
      msg: "{{ '50% of the workers' | celery_platform.stack.systemd_value }}"
  # Result: '50%% of the workers'

RETURN:
  _value:
    description: The escaped value.
    type: str
