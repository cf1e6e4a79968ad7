"""Bring systemd units into their state, judging what runs by what it was started with, not by what this run has changed.

Each unit gets a drop-in that, whenever its service starts, leaves a mark in /run: a digest of the unit's files and of all that
the service reads at its start. A run that was interrupted before it restarted a service is thus seen by the next one, and so is
a service that systemd itself restarted meanwhile.
"""

from __future__ import annotations

import glob
import hashlib
import os
import re
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from . import safe_paths, systemctl, unit_files
from .ownership import (
    CONTAINERS,
    SERVICE_DROP_IN,
    UNITS,
    contains,
    installed_record,
    is_managed,
    is_own_unit_file,
    remove_if_empty,
    report_removed,
    takeover_record,
)
from .pending_files import DISK, Files, files_of

if TYPE_CHECKING:
    from ansible.module_utils.basic import AnsibleModule

#: Name of the drop-in that leaves the mark.
DROP_IN = "zz-fingerprint.conf"
#: Name of the temporary drop-in of a worker that a switch is stopping. It does not count towards the mark.
SWITCH_DROP_IN = "zz-switch.conf"
#: The drop-ins that roles write, each with a string that it contains.
DROP_INS = {SERVICE_DROP_IN: "", "celery-monitor.conf": "EnvironmentFile=/etc/celery-monitor/", DROP_IN: "/%n.fingerprint"}
#: While this file is there, a host is drained: its workers and beat have it as a condition to start (module `celery_drain`). The host's
#: exporter reads it, too, so that nobody is told of workers that are down.
DRAINED = "/etc/celery/drained.prom"
#: The note of the drain with which `recover` keeps new workers from starting before the restore.
RECOVERY_DRAIN = "for a recovery"
#: The long-running services of an application, as globs for the end of their names.
SERVICE_KINDS = ("worker@*", "beat", "companion@*")
#: Units that a drained host does not run.
STOPPED_BY_DRAIN = re.compile(r"celery-.+-(worker@.+|beat|companion@.+)\.service")
#: Lines of a unit's journal that are shown if it does not start.
JOURNAL_LINES = 12
#: Hexadecimal digits of a digest that are kept; 64 bits tell apart what one host ever had.
DIGITS = 16

#: Seconds that a web server must run before the next one is restarted: with Type=simple, systemd takes it for started at once, and it ends
#: when it fails to import its application.
SETTLED = 5

PROPERTIES = (
    "ActiveState",
    "DropInPaths",
    "FragmentPath",
    "FreezerState",
    "LoadState",
    "MainPID",
    "NRestarts",
    "Result",
    "SubState",
    "UnitFileState",
)


def drained_note() -> str:
    """Return what a drained host was marked with: who drained it, and since when; '' if it is none."""
    try:
        with open(DRAINED, encoding="utf-8") as file:
            return file.readline().removeprefix("#").strip()
    except FileNotFoundError:
        return ""


def is_left_behind() -> bool:
    """Return whether a rollback has drained this host, which lacked the earlier release and so still has the rejected release."""
    return drained_note().startswith("by a rollback ")


def is_temporary_drain(note: str) -> bool:
    """Return whether a drain's note is that of an operation which undrains the host when it finishes, such as "for an upgrade"."""
    return note.startswith("for ")


def is_unrequested_drain(note: str) -> bool:
    """Return whether a drain's note is that of the role's script `drain-copy`, with which a host drains itself at boot."""
    return note.endswith("because its disk was copied from another machine")


class UnitError(Exception):
    """A unit does not come into its state; the message holds the end of its journal."""


def digest(*parts: str | bytes) -> str:
    """Return a short digest of texts, in which each counts by itself: ("ab", "c") is not ("a", "bc")."""
    total = hashlib.sha256()
    for part in parts:
        data = part.encode() if isinstance(part, str) else part
        total.update(b"%d:%s" % (len(data), data))
    return total.hexdigest()[:DIGITS]


def digest_of(paths: list[str], files: Files = DISK) -> str:
    """Return a digest of paths: of files the contents, of folders all that is in them, of links the target; none need exist.

    What Python compiles for itself does not count.
    """
    parts: list[str | bytes] = []
    for path in paths:
        parts.append(path)
        if files.is_link(path):
            parts.append(files.read_link(path))
        if files.is_directory(path) and not files.is_link(path):
            parts.append(digest_of([os.path.join(path, name) for name in files.names(path) if name != "__pycache__"], files))
        elif files.is_file(path):
            parts.append(files.read_bytes(path))
    return digest(*parts)


def what_is_wrong(ready: dict[str, Any]) -> str:
    """Return why a service does not answer as the option `ready` of the module `systemd_units` says; '' if it does."""
    try:
        with socket.socket(socket.AF_UNIX) if ready["socket"] else socket.create_connection((ready["host"], ready["port"]), 5) as there:
            there.settimeout(5)
            if ready["socket"]:
                there.connect(ready["socket"])
            if not ready["path"]:
                return ""
            there.sendall(f"GET {ready['path']} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
            status = there.makefile("rb").readline(256).decode("latin-1").strip()
            return "" if status.split()[1:2] == ["200"] else f"{ready['path']} returned {status or 'no response'}"
    except OSError as error:
        return str(error)


def kind_of(unit: str) -> str:
    """Return the name of the section of a unit's own kind: Service for a.service."""
    return unit.rpartition(".")[2].capitalize()


def remove_files(*paths: str) -> None:
    """Remove files, links and folders with all that is in them, if they are there."""
    for path in paths:
        safe_paths.remove(path)


def replace_file(path: str, content: str, mode: int = 0o644) -> bool:
    """Write a file so that a reader finds the old or the new one; False if nothing had to be changed.

    Raises:
        OSError: if it cannot be written.
    """
    try:
        if safe_paths.read_text(path) == content:
            return False
    except FileNotFoundError:
        safe_paths.make_directory(os.path.dirname(path))
    partial = f"{path}.new"
    with safe_paths.create_file(partial) as file:
        os.fchmod(file.fileno(), mode)
        file.write(content.encode())
        file.flush()
        os.fsync(file.fileno())
    safe_paths.rename(partial, path)
    return True


def replace_link(path: str, target: str) -> bool:
    """Point a symbolic link elsewhere in one step, also where a file was; False if nothing had to be changed.

    Raises:
        OSError: if it cannot be written, as where a folder is.
    """
    if os.path.islink(path) and os.readlink(path) == target:
        return False
    safe_paths.make_directory(os.path.dirname(path))
    partial = f"{path}.new"
    with safe_paths.entry(partial) as alias:
        alias.unlink(missing_ok=True)
        alias.symlink_to(target)
    safe_paths.rename(partial, path)
    return True


class Systemd:
    """The systemd of this host."""

    def __init__(self, module: AnsibleModule, units: str = UNITS, run: str = "/run") -> None:
        self._module = module
        self._units = units
        self._run = run
        #: The paths that `discard` has removed, or would remove in check mode.
        self.removed: list[str] = []
        #: Runs systemctl. Its answers are reused only after `queries.remember()`.
        self.queries = systemctl.Queries(module)
        #: The files from which marks are computed. In a dry run, they include the changes that it has left out.
        self.files = files_of(module)

    def __call__(self, *arguments: str) -> tuple[int, str]:
        """Run systemctl and return its exit status and output."""
        code, out, error = self.queries.run(*arguments)
        return code, out + error

    def reload_if_changed(self) -> None:
        """Run daemon-reload, unless no unit file has changed since this method last did so.

        systemd's own NeedDaemonReload misses new drop-in directories and redirected links.
        """
        if not os.path.isdir(self.runtime_path("systemd/system")):
            self("daemon-reload")
            return
        record, files = self.runtime_path("celery-platform.reloaded"), ""
        # Before the reload, so that a change during it causes another.
        with suppress(OSError):
            files = unit_files.signature([self._units, self.runtime_path("systemd/system"), CONTAINERS])
            if safe_paths.read_text(record) == f"{files} {self._last_reload()}":
                return
        if self("daemon-reload")[0] == 0 and files and (reloaded := self._last_reload()):
            with suppress(OSError):
                replace_file(record, f"{files} {reloaded}")

    def _last_reload(self) -> str:
        """Return a text that changes whenever anyone reloads systemd; '' if systemd does not provide it."""
        code, out = self("show", "--property=UnitsLoadTimestampMonotonic", "--value")
        return out.strip() if code == 0 and out.strip().isdigit() else ""

    def show(self, unit: str) -> dict[str, str]:
        """Return the properties of a unit that this module looks at."""
        _, out = self("show", unit, "--property=" + ",".join(PROPERTIES))
        return systemctl.parse(out)

    def mark(self, unit: str, fingerprint: str, reloaded: str = "") -> str:
        """Return the mark of a service that was started, and last reloaded, with all that is wanted now."""
        return self._mark(unit, self.show(unit), fingerprint, reloaded)

    def marked_files(self, unit: str, state: dict[str, str]) -> list[str]:
        """Return a unit's file and the drop-ins that its mark covers. A dry run looks for those that a reload of systemd would find."""
        fragment, drop_ins = state["FragmentPath"], state["DropInPaths"].split()
        if self.files is not DISK:
            if not fragment and self.files.is_pending(f"{self._units}/{unit}"):
                fragment = f"{self._units}/{unit}"
            folder = f"{self._units}/{unit}.d"
            found = [*drop_ins, *(f"{folder}/{name}" for name in self.files.names(folder) if name.endswith(".conf"))]
            by_name = {os.path.basename(path): path for path in found if self.files.exists(path)}
            drop_ins = [by_name[name] for name in sorted(by_name)]
        return [path for path in (fragment, *drop_ins) if path and os.path.basename(path) not in (DROP_IN, SWITCH_DROP_IN)]

    def _mark(self, unit: str, state: dict[str, str], fingerprint: str, reloaded: str) -> str:
        own = self.marked_files(unit, state)
        return f"{digest(fingerprint, digest_of(own, self.files))}.{digest(reloaded)}"

    def expect(self, unit: str, mark: str) -> bool:
        """Make a unit leave a mark whenever it starts; return whether systemd must reload its files."""
        command = f"ExecStartPost=-+/bin/ln -sfT {mark} {self.mark_path('%n')}"
        text = f"# Written by Ansible. Records the fingerprint with which the unit has started.\n[{kind_of(unit)}]\n{command}\n"
        return replace_file(f"{self._units}/{unit}.d/{DROP_IN}", text)

    def starting(self) -> set[str]:
        """Return the units that have a job to start or restart."""
        return set(re.findall(r"(\S+) +(?:re)?start ", self("list-jobs", "--no-legend", "--full")[1]))

    def runtime_path(self, name: str) -> str:
        """Return a path below /run."""
        return f"{self._run}/{name}"

    def mark_of_running(self, unit: str) -> str:
        """Return the mark of the service that runs; '' if it has left none."""
        try:
            return os.readlink(self.mark_path(unit))
        except OSError:
            return ""

    def bring(self, unit: str, fingerprint: str, reloaded: str = "", check: bool = False, kept: bool = False) -> str:
        """Enable a unit, and start, restart or reload its service if that is needed.

        systemd must have read its files: systemd 252 does not tell that it has missed a new folder of drop-ins.

        Args:
            unit: its name, with its type.
            fingerprint: digest of what its service reads at its start, besides the files of the unit.
            reloaded: digest of what its service reads again when it is reloaded.
            check: only find what would be done.
            kept: do not enable it, and do not start it if it was stopped.

        Returns:
            What was done: started, restarted, reloaded, enabled, or '' for nothing.

        Raises:
            UnitError: if it does not come up.
        """
        state = self.show(unit)
        wanted = self._mark(unit, state, fingerprint, reloaded)
        if not check and self.expect(unit, wanted):
            self("daemon-reload")
            state = self.show(unit)
        running = self.mark_of_running(unit)
        if state["ActiveState"] not in ("active", "reloading") or state["SubState"] == "auto-restart":
            # One that fails, maybe by what the last run has changed, was stopped by nobody.
            done = "started" if not kept or state["ActiveState"] in ("failed", "activating") else ""
        elif running == wanted:
            done = ""
        elif running.split(".")[0] == wanted.split(".")[0]:
            done = "reloaded"
        else:
            done = "restarted"
        enabled = not kept and state["UnitFileState"] in ("disabled", "linked", "")
        if check:
            return done or ("enabled" if enabled else "")
        if enabled:
            self.enable(unit)
        if done == "reloaded":
            self._do("reload", unit)
            replace_link(self.mark_path(unit), wanted)
        elif done:
            # One that was stopped by its own failures starts anew, too.
            self("reset-failed", unit)
            if kind_of(unit) == "Socket" and done == "restarted":
                # systemd refuses to restart a socket while its service runs.
                self._do("stop", unit.replace(".socket", ".service"))
            self._do("restart", unit)
        return done or ("enabled" if enabled else "")

    def start(self, unit: str, check: bool = False) -> str:
        """Enable and start a unit, and leave one that runs as it is; return what was done: started, enabled, or '' for nothing.

        Raises:
            UnitError: if it does not come up.
        """
        state = self.show(unit)
        enabled = state["UnitFileState"] == "disabled"
        started = state["ActiveState"] not in ("active", "reloading")
        if enabled and not check:
            self.enable(unit)
        if started and not check:
            self._do("start", unit)
        return "started" if started else "enabled" if enabled else ""

    def predates(self, unit: str, paths: Sequence[str]) -> bool:
        """Return whether one of these files was written after the service was last started or reloaded by `bring`."""
        mark = self.mark_path(unit)
        if not os.path.islink(mark):
            return False
        if any(map(self.files.is_pending, paths)):
            return True
        return any(os.lstat(path).st_mtime > os.lstat(mark).st_mtime for path in paths if os.path.lexists(path))

    def invalidate(self, unit: str) -> None:
        """Make `bring` restart a service even if its files are unchanged."""
        remove_files(self.mark_path(unit))

    def brought(self, pattern: str) -> list[str]:
        """Return the managed units that `bring` has started and `remove` has not removed since, by a name with globs."""
        found = glob.glob(f"{self._units}/{pattern}.d/{DROP_IN}")
        return sorted(filter(self.manages, (os.path.basename(os.path.dirname(path)).removesuffix(".d") for path in found)))

    def manages(self, unit: str) -> bool:
        """Return whether a role wrote or configured a unit."""
        return is_managed(unit, self._units)

    def discard(self, *paths: str, check: bool = False) -> None:
        """Remove the files, links and directories that exist, and add them to `removed`. Raises OSError if one cannot be removed."""
        present = [path for path in paths if os.path.lexists(path)]
        if not check:
            remove_files(*present)
        self.removed += present

    def enable(self, unit: str) -> None:
        """Let a unit start at boot.

        Raises:
            UnitError: if systemd refuses to.
        """
        self._do("enable", unit)

    def stop(self, unit: str, check: bool = False) -> bool:
        """Stop a unit and keep it from starting at boot; False if neither was needed.

        Raises:
            UnitError: if it does not stop.
        """
        state = self.show(unit)
        runs = state["ActiveState"] not in ("inactive", "failed")
        enabled = state["UnitFileState"] == "enabled"
        if runs and not check:
            self._do("stop", unit)
        if enabled and not check:
            # Of a unit that is a link, its own link is removed, too.
            self._do("disable", unit)
        return runs or enabled

    def stop_own(self, unit: str, check: bool = False) -> bool:
        """Stop and disable a unit if it is managed, or if a run has just installed its package; False if nothing was done.

        Raises:
            UnitError: if it does not stop.
        """
        if os.path.exists(takeover_record(unit)) or not (self.manages(unit) or os.path.exists(installed_record(unit))):
            return False
        stopped = self.stop(unit, check)
        if not check:
            # From now on, only the host's administrator would start it.
            remove_files(installed_record(unit))
        return stopped

    def remove(self, unit: str, check: bool = False, files: Sequence[str] = ()) -> bool:
        """Remove the unit file and the drop-ins that roles wrote for a unit; False if there are none.

        A managed unit is stopped and disabled. A unit that was taken over is restarted with its own configuration instead. Any other
        unit keeps running.

        Args:
            unit: its name.
            check: only find whether there is something to do.
            files: further files, links and folders to remove with a managed unit.

        Raises:
            UnitError: if it does not stop.
        """
        file, folder = f"{self._units}/{unit}", f"{self._units}/{unit}.d"
        own = [f"{folder}/{name}" for name, signature in reversed(DROP_INS.items()) if contains(f"{folder}/{name}", signature)]
        own += [*self._preserved_directories(file), file] if is_own_unit_file(file) else []
        managed, taken_over = self.manages(unit), os.path.exists(takeover_record(unit))
        if not own and not managed:
            return False
        if managed and not check:
            self.stop_own(unit)
        # The unit's own come last: by them the next run knows that something is left to do.
        self.discard(*(files if managed else ()), *own, check=check)
        if check:
            return True
        remove_if_empty(folder)
        remove_files(self.mark_path(unit))
        if managed:
            self("reset-failed", unit)
        self("daemon-reload")
        if taken_over:
            self._do("try-restart", unit)
        return True

    def _preserved_directories(self, file: str) -> list[str]:
        """Return the runtime directories of a unit file that systemd keeps when the unit stops."""
        text = safe_paths.read_text(file, "replace") if contains(file, "RuntimeDirectoryPreserve=yes") else ""
        return [self.runtime_path(name) for name in re.findall(r"^RuntimeDirectory=([\w-]+)$", text, re.MULTILINE)]

    def revert(self, unit: str, before: dict[str, str]) -> None:
        """Return a unit to its earlier state after a rollback has removed its first configuration.

        Args:
            unit: its name.
            before: its properties before the run started it, as `show` returns them.

        Raises:
            UnitError: if it does not stop, or does not start again.
        """
        remove_files(f"{self._units}/{unit}.d/{DROP_IN}", self.mark_path(unit))
        remove_if_empty(f"{self._units}/{unit}.d")
        self("daemon-reload")
        # A newly installed service stays off: with its package's configuration it would listen on all addresses, without a password.
        if before["UnitFileState"] != "enabled" or not os.path.exists(takeover_record(unit)):
            self("disable", unit)
        if before["ActiveState"] == "active":
            self("reset-failed", unit)
            self._do("restart", unit)
        else:
            self("stop", unit)
            self("reset-failed", unit)

    def wait_until_ready(self, unit: str, ready: dict[str, Any]) -> None:
        """Wait until what a unit's service is for answers.

        Args:
            unit: its name.
            ready: as the option of the module `systemd_units`; timeout in seconds.

        Raises:
            UnitError: if it does not answer in time.
        """
        end = time.monotonic() + ready["timeout"]
        restarts = int(self.show(unit).get("NRestarts") or 0)
        while wrong := what_is_wrong(ready):
            state = self.show(unit)
            if state.get("ActiveState") == "failed" or int(state.get("NRestarts") or 0) > restarts + 1:
                raise UnitError(f"{unit} exited before it was ready.\nLast lines of its journal:\n{self.journal(unit)}")
            if time.monotonic() > end:
                raise UnitError(
                    f"{unit} is not ready after {ready['timeout']} s: {wrong}\nLast lines of its journal:\n{self.journal(unit)}"
                )
            time.sleep(0.2)

    def restart(self, unit: str) -> None:
        """Restart a service if it runs.

        Raises:
            UnitError: if it does not come up, or does not stay so.
        """
        if self.show(unit)["ActiveState"] == "active":
            self("reset-failed", unit)
            self._do("restart", unit)
            self.see_it_stay_up(unit)

    def see_it_stay_up(self, unit: str) -> None:
        """Wait for some seconds after a service was restarted.

        Raises:
            UnitError: if it has ended, or systemd had to start it again.
        """
        time.sleep(SETTLED)
        state = self.show(unit)
        if state["ActiveState"] != "active" or state["NRestarts"] != "0":
            told = f"{unit} did not stay running after its restart (see journalctl -u {unit})."
            raise UnitError(f"{told}\nLast lines of its journal:\n{self.journal(unit)}")

    def journal(self, unit: str) -> str:
        """Return the end of a unit's journal."""
        command = ["journalctl", "--unit", unit, "--lines", str(JOURNAL_LINES), "--output=cat", "--no-pager"]
        return str(self._module.run_command(command)[1])

    def journals(self, units: Sequence[str]) -> str:
        """Return the end of each unit's journal, under a heading."""
        return "\n".join(f"Last lines of the journal of {unit}:\n{self.journal(unit)}" for unit in units)

    def mark_path(self, unit: str) -> str:
        """Return the link in which a service leaves its mark."""
        return f"{self._run}/{unit}.fingerprint"

    def _do(self, verb: str, unit: str) -> None:
        code, out = self(verb, unit)
        if code:
            raise UnitError(f"systemctl {verb} {unit}: {out.strip()}\nLast lines of its journal:\n{self.journal(unit)}")


def result_of(module: AnsibleModule, work: Callable[[], dict[str, Any]], removed: Sequence[str] = ()) -> None:
    """Do the work of a module and end it; what goes wrong with a unit or a file is its message.

    The paths that `removed` holds after the work are named in a warning.
    """
    # Services must get through its folders, whatever umask sudo hands on.
    os.umask(0o022)
    try:
        result = work()
    except (UnitError, OSError) as error:
        report_removed(module, removed)
        module.fail_json(msg=str(error))
    else:
        report_removed(module, removed)
        module.exit_json(**result)
