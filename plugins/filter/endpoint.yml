---
DOCUMENTATION:
  name: endpoint
  author: Celery Platform
  short_description: Join an address and a port
  description: An IPv6 address is shortened and put in brackets.
  positional: _input, port
  options:
    _input:
      description: An IP address or host name.
      type: str
      required: true
    port:
      description: The port.
      type: raw
      required: true

EXAMPLES: |
  - name: Join an address and a port
    ansible.builtin.debug:
      msg: "{{ '::1' | celery_platform.stack.endpoint(6379) }}"
  # Result: '[::1]:6379'

RETURN:
  _value:
    description: C(address:port).
    type: str
