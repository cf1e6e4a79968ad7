"""Documentation of the action plugin `_outcome`."""

DOCUMENTATION = r"""
module: _outcome
author: Celery Platform
short_description: Add to the plan of a dry run, or to the summary of a deploy (internal)
description:
  - Private to the collection. It contacts no host. A callback prints the plan or the summary after the recap.
options:
  commands: {description: The commands that the host has run or would run., type: list, elements: str, default: []}
  end: {description: Whether the host has reached the end of the deploy., type: bool, default: false}
  missing:
    description: >-
      For a dry run, what the host lacks, so that tasks were skipped. The keys are C(packages), C(certificate), C(monitors),
      C(application), and C(commands) for the deploy commands of that application.
    type: dict
    default: {}
"""

RETURN = r"""
changed:
  description: Always false.
  returned: always
  type: bool
"""
