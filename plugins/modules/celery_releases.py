#!/usr/bin/python
"""Ansible module `celery_releases`: what releases of an application a host keeps, and which of them it shall run."""

from __future__ import annotations

DOCUMENTATION = r"""
module: celery_releases
short_description: List the releases of a Celery application on a host, and select one to roll back to (internal)
description:
  - With I(choose), prepares a copy of the current revision that uses a different release. It takes effect when C(celery_revision) has
    checked and activated it. Settings and secrets are unchanged.
options:
  application: {description: Name of the application., type: str, required: true}
  path: {description: "The directory with one subdirectory per application, as in C(celery_revision).", type: path,
    default: /etc/celery}
  releases: {description: Directory of the application's releases., type: path, required: true}
  choose: {description: "Name or id of the release to run, or C(previous) for the default target of a rollback.", type: str}
  finish: {description: "Record that the rollback is complete on all hosts, so that the next one goes further back.", type: bool,
    default: false}
author: Celery Platform
"""

RETURN = r"""
releases:
  description: >-
    The releases, newest first. Each has a C(name), an C(id) (the name without the Python version), the UTC time when it was C(built), its
    C(source), and a C(state) that marks the C(current) and C(previous) releases. The history adds the Git C(commit), when it was last
    C(deployed), whether it ever C(ran) and when it last C(started), its C(outcome) (why it does not run) with the C(outcome_time), and
    C(steps_back), the number of rollbacks that lead to it (0 if none does). Unknown values are empty.
  returned: always
  type: list
removed:
  description: The most recent releases that were removed from the host or failed to build, in the same form, with the state C(removed).
  returned: always
  type: list
rollback:
  description: The unfinished rollback, with the names of its C(origin) and C(target) and whether it goes C(forward), or null.
  returned: always
  type: dict
activations:
  description: The Unix times of the host's latest switches to another revision, oldest first.
  returned: always
  type: list
deployed:
  description: Whether the host has a current revision.
  returned: always
  type: bool
drained:
  description: Whether the host is drained.
  returned: always
  type: bool
chosen:
  description: The release that was chosen.
  returned: when I(choose) is given
  type: dict
"""

import os
from contextlib import nullcontext
from dataclasses import asdict
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host.systemd_units import DRAINED, Systemd, UnitError, remove_files, replace_link, result_of
from ..module_utils.releases.release_history import History, release_id, with_commit
from ..module_utils.releases.revisions import PREVIOUS, RELEASE, locked


def text_of(path: str) -> str:
    """Return what a file holds, without blanks around it; '' if it is not there."""
    if not os.path.exists(path):
        return ""
    with open(path, encoding="utf-8") as file:
        return file.read().strip()


def found(history: History) -> list[dict[str, Any]]:
    """Return all releases in a history, the newest first."""
    earlier = history.earlier()
    states = dict.fromkeys(earlier[:1], "previous") | {history.current: "current"}
    releases = [
        {
            "name": name,
            "id": release_id(name),
            "state": states.get(name, "") if history.is_kept(name) else "removed",
            "steps_back": earlier.index(name) + 1 if name in earlier else 0,
            **asdict(record),
        }
        for name, record in history.records.items()
    ]
    return sorted(releases, key=lambda release: release["built"], reverse=True)


def choice(releases: list[dict[str, str]], name: str) -> dict[str, str]:
    """Return the release of a name or an id, or the `previous` one.

    Raises:
        UnitError: if there is none, with those that there are.
    """
    wanted = [release for release in releases if name in (release["name"], release["id"], release["state"] if name == PREVIOUS else None)]
    if not wanted:
        what = "There is no previous release" if name == PREVIOUS else f"There is no release {name}"
        kept = ", ".join(with_commit(release["name"], release["commit"]) for release in releases)
        raise UnitError(f"{what}. Releases on this host: {kept or 'none'}.")
    return wanted[0]


def prepare(module: AnsibleModule, top: str, release: str) -> None:
    """Let the wanted revision be the current one with another release.

    Raises:
        UnitError: if one is an image and the other is none, which their units are different for.
        OSError: if it cannot be written.
    """
    before, after = (text_of(os.path.join(path, "image")) for path in (os.path.join(top, "current", RELEASE), release))
    if bool(before) != bool(after):
        raise UnitError(
            "Cannot switch between a service release and a container release. Set celery_app_runtime and deploy that version's source "
            "instead."
        )
    # It may be from a time when the services had another user.
    if os.path.exists(os.path.join(top, "current", RELEASE)):
        os.chown(release, -1, os.stat(os.path.join(top, "current", RELEASE)).st_gid)
    wanted = os.path.join(top, "next")
    partial = f"{wanted}.new"
    remove_files(partial)
    module.run_command(["cp", "--archive", os.path.join(os.path.realpath(os.path.join(top, "current")), "."), partial], check_rc=True)
    replace_link(os.path.join(partial, RELEASE), release)
    for folder, _, names in os.walk(partial) if before else ():
        for name in names:
            path = os.path.join(folder, name)
            # What names the image: units, and the script that runs it.
            if folder == f"{partial}/units" or path == f"{partial}/run":
                with open(path, "r+", encoding="utf-8") as file:
                    text = file.read().replace(before, after)
                    file.seek(0)
                    file.truncate()
                    file.write(text)
    remove_files(wanted)
    os.rename(partial, wanted)


def work(module: AnsibleModule) -> dict[str, Any]:
    """Do what the module is asked for and return its result.

    Raises:
        UnitError: if there is no such release.
        OSError: if it cannot be written.
    """
    top = os.path.join(module.params["path"], module.params["application"])
    history = History(top, module.params["releases"], Systemd(module))
    finished = module.params["finish"] and history.rollback is not None
    if finished and not module.check_mode:
        history.rollback = None
        history.save()
    known = found(history)
    result = {
        "changed": finished,
        "deployed": os.path.islink(os.path.join(top, "current")),
        "drained": os.path.exists(DRAINED),
        "releases": [release for release in known if release["state"] != "removed"],
        "removed": [release for release in known if release["state"] == "removed"],
        "rollback": asdict(history.rollback) if history.rollback else None,
        "activations": history.activations,
    }
    if not module.params["choose"]:
        return result
    chosen = choice(result["releases"], module.params["choose"])
    # Also for the current release: `next` may hold a revision that failed here, which the rollback would activate.
    if not module.check_mode:
        prepare(module, top, os.path.join(module.params["releases"], chosen["name"]))
    return result | {"changed": chosen["state"] != "current", "chosen": chosen}


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        {
            "application": {"type": "str", "required": True},
            "path": {"type": "path", "default": "/etc/celery"},
            "releases": {"type": "path", "required": True},
            "choose": {"type": "str"},
            "finish": {"type": "bool", "default": False},
        },
        supports_check_mode=True,
    )
    # A listing does not wait for a deploy.
    with locked() if module.params["choose"] or module.params["finish"] else nullcontext():
        result_of(module, lambda: work(module))


if __name__ == "__main__":
    main()
