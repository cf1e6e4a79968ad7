"""Documentation of the action plugin `_operation`."""

DOCUMENTATION = r"""
module: _operation
author: Celery Platform
short_description: Validate the options of an operation, and compute its plan or report (internal)
description:
  - Private to the collection. It runs on the controller, and contacts no host.
  - It fails if an option is invalid or misspelled, or if the function refuses the operation.
options:
  name: {description: The operation's name in the registry. A step that several operations share has none., type: str}
  call: {description: A function in C(plugin_utils/operations) as C(module.function)., type: str}
  facts: {description: The keyword arguments of the function. Its first argument is the validated options., type: dict}
  by_host:
    description:
      - Further keyword arguments, each with the name of a fact or registered result.
      - The function receives its values by host, from the hosts of the play and the deployment that have it.
    type: dict
"""

RETURN = r"""
options:
  description: The typed options with their defaults. The function's result is returned beside them.
  returned: success
  type: dict
"""
