#!/usr/bin/python
"""Ansible module `celery_deployed`: describe where a host's applications store their data, and which data they can read."""

from __future__ import annotations

DOCUMENTATION = r"""
module: celery_deployed
short_description: Describe where the applications on a host store their data, and which data they can read (internal)
description: Changes nothing, and returns no secret.
options:
  compare:
    description: >-
      The name of an application whose next revision is described too. If the code may behave differently, the application is loaded in
      both revisions to find its task names, compression codecs and result backend.
    type: str
  path: {description: The directory with one subdirectory per application., type: path, default: /etc/celery}
author: Celery Platform
"""

RETURN = r"""
applications:
  description: The profile of each application's current revision, by name. With I(compare), only that application's.
  returned: always
  type: dict
wanted:
  description: The profile of the next revision, by name.
  returned: always
  type: dict
"""


from ansible.module_utils.basic import AnsibleModule

from ..module_utils.releases.application_script import ScriptError
from ..module_utils.releases.comparison import FAILURE, describe_revisions
from ..module_utils.releases.comparison import compare as compare
from ..module_utils.releases.deployed_revision import APPLICATIONS, current_revisions


def main() -> None:
    """Run the module."""
    module = AnsibleModule({"compare": {"type": "str"}, "path": {"type": "path", "default": APPLICATIONS}}, supports_check_mode=True)
    name = module.params["compare"]
    try:
        if name:
            module.exit_json(changed=False, **describe_revisions(module, name))
        revisions = current_revisions(module.params["path"])
        module.exit_json(changed=False, applications={name: found.profile() for name, found in revisions.items()}, wanted={})
    except (OSError, ScriptError) as error:
        module.fail_json(msg=FAILURE.format(error))


if __name__ == "__main__":
    main()
