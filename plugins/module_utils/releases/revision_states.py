"""Carry out each state of the module `celery_revision`, and build its result."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host import pending_files
from ..host.systemd_units import Systemd, UnitError
from ..upgrades import steps as upgrades
from .activation import Activation
from .application_removal import producer_drop_ins, remove_others, remove_producers, units_of_application
from .deployed_revision import Revision, origin_of
from .host_revisions import HostRevisions
from .restoration import Restoration
from .revision_check import RevisionCheck
from .revision_switch import RevisionSwitch
from .revisions import RELEASE, locked
from .service_errors import ReleaseKept, ReleaseRejected
from .switch_reasons import SwitchReasons

Result = dict[str, Any]

#: The options that `reverted` takes from an activation.
REVERT_OPTIONS = ("application", "path", "releases", "links", "overlap", "keep_releases", "try_command", "program")


def run(module: AnsibleModule, systemd: Systemd) -> Result:
    """Return the module's result. Also after a failure, it has the facts from which operations/rollout.py decides for all hosts.

    Raises:
        UnitError, OSError: only for the state `absent`.
    """
    params = module.params
    if params["state"] == "absent":
        return apply_and_wait(module, systemd)
    current = Path(params["path"], params["application"], "current")
    previous = _revision_at(current, params["path"])
    link = current / RELEASE
    previous_release = link.resolve()
    try:
        result = apply_and_wait(module, systemd)
    except (UnitError, OSError) as error:
        result = _failure(error, params)
    if params["state"] == "active" and link.resolve() != previous_release:
        options = {name: params[name] for name in REVERT_OPTIONS}
        result["revert"] = options | {"previous": previous}
    result["current"] = link.resolve().name if link.exists() else ""
    return result


def apply_and_wait(module: AnsibleModule, systemd: Systemd) -> Result:
    """Apply the state, and then wait for busy workers if required. Raises as `apply` does."""
    result: Result = {"changed": False}
    if module.params["state"] != "finished":
        with locked():
            result = apply(module, systemd)
        if not (result.get("pending") and module.params["wait"]):
            return result
    if not module.check_mode:
        _finish(module, systemd)
    return result | {"changed": result["changed"] or bool(systemd.removed), "pending": ""}


def apply(module: AnsibleModule, systemd: Systemd) -> Result:
    """Apply any state except `finished`. The caller holds `revisions.locked`.

    Raises:
        UnitError: if the check fails, or a unit does not reach its state.
        OSError: if a file cannot be written.
    """
    states = {"absent": _remove, "checked": _check, "active": _activate, "reverted": _revert}
    return states[module.params["state"]](module, systemd)


def _remove(module: AnsibleModule, systemd: Systemd) -> Result:
    params = module.params
    removed = []
    done: dict[str, str] = {}
    if params["keep"] is not None:
        for name in remove_others(params["path"], params["keep"], systemd, check=True):
            done |= dict.fromkeys(units_of_application(name), "removed")
        removed += remove_others(params["path"], params["keep"], systemd, module.check_mode)
    if params["keep_producers"] is not None:
        for name in remove_producers(params["keep_producers"], systemd, check=True):
            done |= {unit: "restarted" for unit in producer_drop_ins(name) if systemd.show(unit)["ActiveState"] == "active"}
        for name in remove_producers(params["keep_producers"], systemd, module.check_mode):
            removed.append(f"{name} (producers)")
    return {"changed": bool(removed), "removed": removed, "done": done}


def _check(module: AnsibleModule, systemd: Systemd) -> Result:
    params = module.params
    revisions = HostRevisions(module, systemd)
    check = RevisionCheck(module, systemd, revisions)
    stale = revisions.remove_stale_files()
    result = _describe(revisions)
    if module.check_mode:
        result[pending_files.NAME] = [{"path": f"{revisions.next}/{path}", "state": "absent"} for path in stale]
    else:
        upgrades.before_check(params["path"], revisions.application)
        # Only check, without pruning, on a host that still needs the migration. No revision protects its running release from being pruned.
        if upgrades.needs_migration(params["path"]) or params["rollback"] or not params["releases"]:
            check.check()
        else:
            check.check_and_record()
    return result | {
        "revisions": check.descriptions,
        "runs_workers": check.runs_workers(),
        "application": revisions.application,
        "queues": params.get("queues", []),
        "companions": check.running_companions(),
        "untested": check.is_untested(),
        "changed": bool(stale or systemd.removed),
        "removed": stale,
        "commands_due": check.commands_due(),
    }


def _activate(module: AnsibleModule, systemd: Systemd) -> Result:
    revisions = HostRevisions(module, systemd)
    result = _describe(revisions)
    result["migrates"] = upgrades.needs_migration(module.params["path"])
    switches = revisions.new_revision() or result["migrates"]
    reasons = SwitchReasons(revisions, systemd)
    result["differences"] = reasons.differences
    switch = RevisionSwitch(module, systemd, revisions)
    enabled = switch.disabled()
    if module.check_mode:
        done = enabled | switch.planned()
        return result | {"changed": switches or bool(done), "done": done, "because": reasons.of(done)}
    upgrades.before_switch(module, systemd)
    activation = Activation(module, systemd, revisions, switch)
    with _failure_note(module):
        done = enabled | activation.activate()
    return result | {"changed": switches or bool(done or systemd.removed), "done": done, "because": reasons.of(done)} | activation.outlook()


def _finish(module: AnsibleModule, systemd: Systemd) -> None:
    revisions = HostRevisions(module, systemd)
    switch = RevisionSwitch(module, systemd, revisions)
    revision = revisions.running()
    # Wait without the lock. The module survives a Ctrl-C, and must neither delay the next run nor act on its revision.
    switch.services.wait_for_tasks()
    with locked(), _failure_note(module):
        if revisions.running() == revision:
            Activation(module, systemd, revisions, switch).finish()


def _revert(module: AnsibleModule, systemd: Systemd) -> Result:
    params = module.params
    revisions = HostRevisions(module, systemd)
    restoration = Restoration(module, revisions, RevisionSwitch(module, systemd, revisions))
    return {"changed": restoration.revert(params["rejected"], params["previous"], params["blamed"], params["unjudged"])}


def _describe(revisions: HostRevisions) -> Result:
    running = Revision(revisions.current)
    return {
        "running": {"release": Path(running.release()).name, "commit": running.origin().get("commit", "")},
        "commit": origin_of(revisions.files.real_path(f"{revisions.next}/{RELEASE}")).get("commit", ""),
        "revision": revisions.wanted,
        "release": revisions.release(),
        "new_revision": revisions.new_revision(),
        "new_release": revisions.new_release(),
    }


def _revision_at(current: Path, path: str) -> str:
    """Return the name of the revision that the link `current` points to; '' for a new host."""
    if current.is_symlink():
        return current.resolve().name
    if upgrades.needs_migration(path):
        return upgrades.UNMIGRATED_REVISION
    return ""


def _failure(error: UnitError | OSError, params: Mapping[str, Any]) -> Result:
    result: Result = {"failed": True, "msg": str(error)}
    if isinstance(error, ReleaseKept):
        result["kept"] = True
    elif isinstance(error, ReleaseRejected) and not params["rollback"] and params["broken_tasks"] == "rollback":
        result |= {"rejected": error.release, "blamed": error.blamed, "unjudged": error.unjudged}
    return result


@contextmanager
def _failure_note(module: AnsibleModule) -> Iterator[None]:
    """Append the option `failure_note` to a UnitError."""
    try:
        yield
    except UnitError as error:
        error.args = (f"{str(error).rstrip()}\n{module.params['failure_note']}".rstrip(),)
        raise
