---
DOCUMENTATION:
  name: endpoints
  author: Celery Platform
  short_description: Join addresses with their ports
  description: Fails if a list of ports differs in length from the list of addresses.
  positional: _input, ports
  options:
    _input:
      description: IP addresses or host names.
      type: list
      elements: str
      required: true
    ports:
      description: One port for all addresses, or a list with a port for each address.
      type: raw
      required: true

EXAMPLES: |
  - name: Join addresses with their ports
    ansible.builtin.debug:
      msg: "{{ ['redis1', 'redis2'] | celery_platform.stack.endpoints(6379) }}"
  # Result: ['redis1:6379', 'redis2:6379']

RETURN:
  _value:
    description: C(address:port) for each address.
    type: list
    elements: str
