---
DOCUMENTATION:
  name: commands
  author: Celery Platform
  short_description: Adapt the commands in a message to the installation
  description: An installed collection has no Makefile, so make commands are replaced with C(ansible-playbook) commands.
    In a checkout, the message is unchanged.
  positional: _input, target
  options:
    _input:
      description: The message, written for a checkout.
      type: str
      required: true
    target:
      description: The make target of options that appear without a command.
      type: str
      default: ''

EXAMPLES: |
  - name: Adapt the commands in a message to the installation
    ansible.builtin.debug:
      msg: "{{ message | celery_platform.stack.commands('restore') }}"

RETURN:
  _value:
    description: The message.
    type: str
