#!/usr/bin/python
"""Ansible module `_test_alert`: make a host's checks or its Alertmanager send a test alert."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _test_alert
short_description: Send a test alert through a deployed service (internal)
description:
  - The service uses its own settings, account and sandbox.
options:
  page: {description: Whether the severity is C(page) instead of C(ticket)., type: bool, default: false}
  alertmanager: {description: "Its C(url), C(site) and expected C(integrations). By default, the checks send.", type: dict}
author: Celery Platform
"""

RETURN = r"""
answers: {description: "Each C(receiver), its C(answer), and whether it has C(accepted) the alert.", returned: success, type: list}
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.probes import alert_paths


def main() -> None:
    """Run the module."""
    module = AnsibleModule({"page": {"type": "bool", "default": False}, "alertmanager": {"type": "dict"}})
    page, alertmanager = module.params["page"], module.params["alertmanager"]
    try:
        answers = alert_paths.through_alertmanager(page, **alertmanager) if alertmanager else alert_paths.through_checks(page)
    except OSError as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=True, answers=answers)


if __name__ == "__main__":
    main()
