"""Documentation of the action plugin `check_python`."""

from __future__ import annotations

DOCUMENTATION = r"""
module: check_python
short_description: Compare an application's required Python version with the version that will run it (internal)
description:
  - Runs on the controller, and changes nothing. It fails if the build would fail, and warns about any other mismatch.
options:
  required:
    description: The C(required_python) that M(celery_platform.stack.celery_release) returned.
    type: dict
    required: true
  source:
    description: The application's source without credentials, for messages.
    type: str
    required: true
  python:
    description: The interpreter's name or path, for messages.
    type: str
    default: python3
  version:
    description: The interpreter's version, such as C(3.13.5). If it is empty, the task warns that it could not check.
    type: str
    default: ""
  image:
    description: The base image of an application that runs in containers. Its tag replaces I(python) and I(version).
    type: str
    default: ""
  uses_uv:
    description: Whether uv builds the release. Unlike pip, it ignores upper bounds.
    type: bool
    default: false
  ignores_requires_python:
    description: Whether pip is configured to ignore C(Requires-Python).
    type: bool
    default: false
  can_compile:
    description: Whether the build can compile packages that have no wheel.
    type: bool
    default: false
  deployed:
    description: Whether the host already has a release of the application. If so, only a certain failure stops the run.
    type: bool
    default: false
author: Celery Platform
"""

RETURN = r"""
msg:
  description: The required and the found version, the file that states the requirement, and the fix.
  returned: failure
  type: str
"""
