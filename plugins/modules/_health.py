#!/usr/bin/python
"""Ansible module `_health`: runs a host's checks for `status`."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _health
short_description: Check a host's brokers, certificates, resources and packages (internal)
description:
  - Runs the checks that the host's timer also runs, and those that need root. Changes nothing.
options:
  expected: {description: "The fields of C(Expected) in module_utils/health/expected.py, except C(servers).", type: dict, required: true}
  servers: {description: "The field C(servers) as JSON, because it holds passwords. Empty if there are none.", type: str, required: true}
  node: {description: The name of the host's RabbitMQ node., type: str}
  purposes: {description: The extended key usages that the C(host) and C(client) certificates need., type: dict, default: {}}
  firewall: {description: The family and name of the nftables table that must be loaded., type: str}
  sent: {description: The controller's Unix time before the call., type: float, required: true}
author: Celery Platform
"""

RETURN = r"""
findings: {description: The fields of each finding., returned: always, type: list}
rows: {description: "Fields for the table of services, by the name of the row.", returned: always, type: dict}
facts: {description: The input of the checks that compare hosts., returned: always, type: dict}
"""

import json
import time
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.health import logs, monitoring, rabbitmq, survey
from ..module_utils.health.expected import Expected, Outcome
from ..module_utils.host.checks_layout import SETTINGS
from ..module_utils.probes import broker_status, certificate


def verify_certificates(expected: Expected, purposes: dict[str, list[str]]) -> Outcome:
    """Check that both certificates match their keys and the CA."""
    outcome, files = Outcome(), {name: Path(path) for name, path in expected.pki.items()}
    for kind, prefix in (("host", ""), ("client", "client_")):
        pair = files[f"{prefix}certificate"], files[f"{prefix}key"]
        problems = certificate.check(*pair, files["ca"], [], None, purposes.get(kind, [])).problems
        if problems:
            outcome.add_fault("CertificateInvalid", expected.host, "certificate", "refused", "; ".join(problems.values()))
    return outcome


def verify_firewall(module: AnsibleModule, host: str, table: str) -> Outcome:
    """Check that the rules are loaded. Their unit stays active after `nft flush ruleset`."""
    outcome = Outcome()
    code, output, errors = module.run_command([module.get_bin_path("nft") or "nft", "list", "tables"], handle_exceptions=False)
    if code:
        raise OSError(errors)
    if f"table {table}" not in output.splitlines():
        outcome.add_fault("FirewallMissing", host, "firewall", "not loaded", f"nftables has no table {table}")
    return outcome


def deployed_release() -> str:
    """Return the system's codename at the last deploy; '' on a host without the timer."""
    with suppress(OSError, ValueError, KeyError):
        return str(json.loads(Path(SETTINGS).read_text())["release"])
    return ""


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        {
            "expected": {"type": "dict", "required": True},
            "servers": {"type": "str", "required": True, "no_log": True},
            "node": {"type": "str"},
            "firewall": {"type": "str"},
            "purposes": {"type": "dict", "default": {}},
            "sent": {"type": "float", "required": True},
        },
        supports_check_mode=True,
    )
    total = Outcome(facts={"behind": module.params["sent"] - time.time()})
    expected = Expected(**module.params["expected"], servers=json.loads(module.params["servers"] or "{}"))
    probes = survey.probes_of(expected, deployed_release())
    probes["logs"] = partial(logs.check, expected.host)
    if node := module.params["node"]:
        probes["state of rabbitmq"] = partial(rabbitmq.check, expected, partial(broker_status.read_node, module, node))
    if table := module.params["firewall"]:
        probes["firewall"] = partial(verify_firewall, module, expected.host, table)
    if expected.pki:
        probes["keys"] = partial(verify_certificates, expected, module.params["purposes"])
    if "prometheus" in expected.urls:
        probes["alerts"] = partial(monitoring.read_alerts, expected)
    for outcome in survey.run(expected.host, probes).values():
        total.findings += outcome.findings
        total.rows |= outcome.rows
        total.facts |= outcome.facts
    total.facts["time"] = time.time()
    module.exit_json(changed=False, findings=[*map(asdict, total.findings)], rows=total.rows, facts=total.facts)


if __name__ == "__main__":
    main()
