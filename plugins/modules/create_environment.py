"""Documentation of the action plugin `create_environment`."""

DOCUMENTATION = r"""
module: create_environment
author: Celery Platform
short_description: Create an inventory in a checkout from an example (internal)
description:
  - Copies an example to C(inventories/<name>) on the controller, without its secrets, CA, addresses and lab hosts.
  - It fails if the directory exists. In an installed collection, use the playbook C(celery_platform.stack.init) instead.
options:
  name:
    description: Name of the new environment.
    type: str
    required: true
  source:
    description: Example to copy.
    type: str
    required: true
    choices: [production, quickstart, compose]
  proposal:
    description: The result of inspecting an application, which then replaces the example's application. Private to the collection.
    type: str
"""

RETURN = r"""
fill_in:
  description: The file, line, name and meaning of each setting that you must review.
  returned: success
  type: list
  elements: str
"""
