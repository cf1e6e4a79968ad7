#!/usr/bin/python
"""Ansible module `probe_ownership`: find out whether the services, names and ports that roles need belong to someone else."""

from __future__ import annotations

DOCUMENTATION = r"""
module: probe_ownership
short_description: Find services, files and ports that roles need and that belong to someone else (internal)
description: Changes nothing. The claims of all roles are in C(roles/site/vars/main/ownership.yml).
options:
  claims:
    description:
      - Each claim has one of the following keys. A claim with C(when) false is skipped.
      - C(service), the unit of a Debian package that a role configures. It is in use if no role has configured it and it runs, a glob
        of C(data) matches anything but C(stock), or a configuration file of C(packages) was edited. A stopped service is not in use
        if C(trace) exists. C(takeover) is its name in C(site_takeover). C(beside) is the unit that a role runs instead of changing it.
      - C(unit), a glob of the names of units that a role writes.
      - C(path), a file or directory that a role writes. It is the role's if it contains the string C(containing), is a link that
        matches a glob of C(link), belongs to the role's own account C(owner), or if a glob of C(proof) matches.
      - C(parent), a directory that the account C(user) must be able to enter; without it, every account.
      - C(port), on which only a unit that matches a glob of C(holders) may listen, at the addresses C(binds). C(variable) sets it.
      - C(account), a name to look up.
      - A conflict with a C(unit) or C(path) that has C(avoid) is not an error. The role uses another name.
    type: list
    elements: dict
    required: true
author: Celery Platform
"""

RETURN = r"""
in_use:
  description: Why a service counts as in use, as a list of reasons for each C(takeover) name.
  returned: always
  type: dict
taken_over:
  description: Units that are in use, or were before a run took them over.
  returned: always
  type: list
foreign:
  description: Claimed paths and units that someone else wrote.
  returned: always
  type: list
avoided:
  description: The C(avoid) values of claims that conflict.
  returned: always
  type: list
closed:
  description: Parent directories that other accounts cannot enter.
  returned: always
  type: list
ports:
  description: Ports that another service holds, each with its C(variable) and a C(description).
  returned: always
  type: list
accounts:
  description: >-
    For each claimed account that exists, its C(uid) and C(home), whether a group has its name (C(has_group)), and the id of its primary
    group if that is another group (C(other_group)).
  returned: always
  type: dict
units:
  description: Unit files on the host that roles wrote.
  returned: always
  type: list
traced_units:
  description: Units of which a role may have left a file, a drop-in or a record. No other unit needs to be stopped or removed.
  returned: always
  type: list
verified_files:
  description: Digests of the C(config_files) tasks whose files are untouched since a run has found them correct.
  returned: always
  type: list
installed:
  description: Names of the applications that have a revision directory, whether or not they were ever activated.
  returned: always
  type: list
records:
  description: Files to create before packages are installed, so that later runs know which services were installed or taken over.
  returned: always
  type: list
legacy:
  description: Whether the host's services predate revisions, and need a migration.
  returned: always
  type: bool
applications:
  description: The profile of each application on the host, as the module C(celery_deployed) returns it.
  returned: always
  type: dict
deployed:
  description: Whether an application has been activated on the host.
  returned: always
  type: bool
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.probes import ownership


def main() -> None:
    """Run the module."""
    module = AnsibleModule(ownership.ARGUMENTS, supports_check_mode=True)
    module.exit_json(changed=False, **ownership.probe(module))


if __name__ == "__main__":
    main()
