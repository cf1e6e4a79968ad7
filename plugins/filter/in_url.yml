---
DOCUMENTATION:
  name: in_url
  author: Celery Platform
  short_description: Format an address for a URL
  description: Shortens an IPv6 address and puts it in brackets. Other addresses and host names are unchanged.
  positional: _input
  options:
    _input:
      description: An IP address or host name.
      type: str
      required: true

EXAMPLES: |
  - name: Format an address for a URL
    ansible.builtin.debug:
      msg: "{{ '2001:db8:0::1' | celery_platform.stack.in_url }}"
  # Result: '[2001:db8::1]'

RETURN:
  _value:
    description: The host part of a URL.
    type: str
