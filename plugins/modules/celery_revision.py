#!/usr/bin/python
"""Ansible module `celery_revision`: check and activate what an application's services run with, as a whole."""

from __future__ import annotations

DOCUMENTATION = r"""
module: celery_revision
short_description: Check and activate a revision of a Celery application on a host
description:
  - A revision consists of a release of the code, settings, credentials, the sandbox and the units. Roles write the desired revision to the
    directory C(next). The link C(current) points to the active revision.
  - Activation copies the revision to C(revisions/<digest>), switches C(current) atomically, and restarts outdated services one at a time.
    If a service fails to start, the module rolls back to the previous revision.
  - A host that version 0.1.0 deployed is migrated when its first revision is activated. Its services finish their tasks; beat's
    schedule, the logs and the state are moved.
options:
  application:
    description: The application's name, as used in its units and directory. Required unless I(state) is C(absent).
    type: str
  path:
    description: The directory with one subdirectory per application, each of which contains C(next), C(revisions) and C(current).
    type: path
    default: /etc/celery
  keep:
    description: For C(absent), the names of the applications to keep. By default, all are kept.
    type: list
    elements: str
  keep_producers:
    description: For C(absent), the names of the applications whose producer configuration to keep. By default, all are kept.
    type: list
    elements: str
  contents:
    description: For C(checked), glob patterns of the entries in C(next) that belong to the revision. Other entries are removed.
    type: list
    elements: str
    default: ["*"]
  state:
    description: >-
      C(checked) runs I(check_command) if the desired revision differs from the current one. C(active) activates it. C(absent) stops all
      applications except those in I(keep), and removes their units and revisions. It also removes the producer configuration of
      applications that are not in I(keep_producers), and restarts the affected services even if C(celery_producer_restart) is false.
    type: str
    choices: [checked, active, absent]
    default: active
  check_command:
    description: Command that must succeed before the revision can be activated.
    type: list
    elements: str
    default: []
  try_command:
    description: >-
      For C(active), a command that tests the services after the revision has changed. Exit status 1 means that the revision has failed. It
      is skipped on a drained host.
    type: list
    elements: str
    default: []
  releases:
    description: For C(active), the directory of all releases.
    type: path
  keep_releases:
    description: The number of recent releases to keep for rollbacks, in addition to those that retained revisions use.
    type: int
    default: 3
  writable_paths:
    description: For C(active), directories that the services may write to. Files that the legacy layout's user owns are given to I(user).
    type: list
    elements: path
    default: []
  user:
    description: For C(active), the user that the services run as.
    type: str
  links:
    description: Symbolic links to paths in the current revision.
    type: list
    elements: dict
    default: []
    suboptions:
      path:
        description: The path of the link.
        type: path
        required: true
      to:
        description: The link's target, a path in the current revision.
        type: str
        required: true
author: Celery Platform
"""

RETURN = r"""
revision:
  description: The digest of the desired revision.
  returned: when state is not absent
  type: str
new_release:
  description: Whether its release differs from the current revision's release.
  returned: when state is not absent
  type: bool
removed:
  description: >-
    Obsolete entries that were removed from the desired revision. For C(absent), the removed applications, with a note on those that had
    producers on this host.
  returned: when state is checked or absent
  type: list
done:
  description: The action taken for each unit, by unit name.
  returned: when state is active
  type: dict
"""

import fcntl
import fnmatch
import glob
import hashlib
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.legacy_layout import LOGROTATE_SIGNATURE, LegacyLayout
from ansible.module_utils.ownership import CONTAINERS, UNITS, container_of, contains, is_own_release, links_to_revision, remove_if_empty
from ansible.module_utils.systemd_units import DRAINED, Systemd, UnitError, digest, remove_files, replace_link, result_of

#: What a release is linked by in a revision.
RELEASE = "release"
#: What links the release that ran before the current one, which can be gone back to.
PREVIOUS = "previous"
#: The drop-in with an application's account, settings and sandbox, in a revision and for each unit.
PLATFORM = "platform.conf"
#: Folders with what services need that send tasks, in which each application has its own, and what runs a command like them.
PRODUCERS = ("/etc/celery-producer", "/opt/celery-producer")
PRODUCER_EXEC = "/usr/local/sbin/celery-producer-exec"
#: Held while this host's applications are changed: a run whose controller was killed may go on here.
LOCK = "/run/celery-revision.lock"
#: Lines of a failed check that are shown.
CHECK_LINES = 20
#: What is said to who deploys an application that writes where it may not.
WRITABLE = (
    "Declare the paths that the application writes to. Use celery_app_state_folders and celery_app_state_files for paths in its source "
    "tree, and celery_app_writable_paths for other directories."
)
#: Where an application's source says which Python it was written for.
PYTHONS = {".python-version": r"^(3\.\d+)", "Dockerfile": r"^FROM \S*\bpython:(3\.\d+)"}
#: Seconds that a check may take.
CHECK_TIME = 300


def contents_of(folder: str, patterns: list[str]) -> Iterator[str]:
    """Yield the relative paths of the files and links below a folder that match a pattern, in a fixed order."""
    for top, folders, files in os.walk(folder):
        for name in sorted(files + [name for name in folders if os.path.islink(os.path.join(top, name))]):
            path = os.path.relpath(os.path.join(top, name), folder)
            if any(fnmatch.fnmatch(path, pattern) for pattern in patterns):
                yield path


def identity(folder: str, paths: list[str]) -> str:
    """Return a digest of files: their names, contents, modes and, of links, targets."""
    parts: list[str | bytes] = []
    for path in sorted(paths):
        full = os.path.join(folder, path)
        parts.append(path)
        if os.path.islink(full):
            parts.append(os.readlink(full))
        else:
            with open(full, "rb") as file:
                parts += [f"{os.fstat(file.fileno()).st_mode:o}", file.read()]
    return digest(*parts)


@contextmanager
def closed_to_others() -> Iterator[None]:
    """Create files and folders for root alone: a copy gets its mode only when it is complete."""
    before = os.umask(0o077)
    try:
        yield
    finally:
        os.umask(before)


def copy_owner(source: str, target: str) -> None:
    """Give a file, folder or link the owner and the group of another."""
    owner = os.lstat(source)
    os.chown(target, owner.st_uid, owner.st_gid, follow_symlinks=False)


def copy(source: str, paths: list[str], target: str) -> None:
    """Copy files of a folder to a new one that appears as a whole, with modes, owners and times.

    Raises:
        OSError: if they cannot be copied.
    """
    partial = f"{target}.new"
    shutil.rmtree(partial, ignore_errors=True)
    os.makedirs(partial, mode=0o755)
    with closed_to_others():
        for path in paths:
            folder = os.path.dirname(path)
            while folder and not os.path.isdir(os.path.join(partial, folder)):
                os.makedirs(os.path.join(partial, folder))
                shutil.copystat(os.path.join(source, folder), os.path.join(partial, folder))
                copy_owner(os.path.join(source, folder), os.path.join(partial, folder))
            shutil.copy2(os.path.join(source, path), os.path.join(partial, path), follow_symlinks=False)
            copy_owner(os.path.join(source, path), os.path.join(partial, path))
    os.sync()
    os.rename(partial, target)


def linked_units(application: str) -> list[str]:
    """Return the names of an application's units. Units of others may have similar names, but are no links into a revision."""
    prefix = f"celery-{glob.escape(application)}-"
    files = [f"{UNITS}/{prefix}%s.service", f"{CONTAINERS}/{prefix}%s.container"]
    found = [path for kind in ("worker@*", "beat") for file in files for path in glob.glob(file % kind)]
    return sorted({unit_of(path) for path in found if links_to_revision(path)})


def unit_of(path: str) -> str:
    """Return the name of the service that systemd has by a file, which is a unit or a container."""
    return f"{os.path.splitext(os.path.basename(path))[0]}.service"


def link_unit(path: str) -> None:
    """Let systemd have a service by a file of a revision, now and at boot."""
    unit = unit_of(path)
    enabled = f"{UNITS}/multi-user.target.wants/{unit}"
    # First: without it the service would run as root.
    replace_link(f"{UNITS}/{unit}.d/{PLATFORM}", os.path.join(os.path.dirname(os.path.dirname(path)), PLATFORM))
    if path.endswith(".container"):
        # A unit of the same name would hide it.
        remove_files(f"{UNITS}/{unit}", enabled)
        replace_link(container_of(unit), path)
    else:
        remove_files(container_of(unit))
        replace_link(f"{UNITS}/{unit}", path)
        # As `systemctl enable` does it, which follows links to the end and so would name this one revision.
        replace_link(enabled, f"{UNITS}/{unit}")


def remove_unit(systemd: Systemd, unit: str) -> bool:
    """Stop a service and remove all that systemd has of it; False if there was nothing.

    Raises:
        UnitError: if it does not stop.
    """
    return systemd.remove(unit, files=[f"{UNITS}/{unit}.d/{PLATFORM}", container_of(unit)])


def remove_drop_ins(systemd: Systemd, top: str, *names: str) -> None:
    """Remove an application's drop-in for the given unit names. `top` is the application's directory."""
    for name in names:
        path = f"{UNITS}/{name}.service.d/{PLATFORM}"
        if os.readlink(path).startswith(f"{top}/") if os.path.islink(path) else contains(path, f"EnvironmentFile={top}/"):
            systemd.discard(path)
            remove_if_empty(os.path.dirname(path))


def prefixes_of(application: str) -> tuple[str, str]:
    """Return the name prefixes for which version 0.2.0 wrote drop-ins, which also reached units of others."""
    return f"celery-{application}-", f"celery-{application}-next-"


def other_python(release: str) -> list[str]:
    """Return a line for each file of an application's source that names another Python than the one its release runs on."""
    used = "".join(matches_of(os.path.join(release, "venv", "pyvenv.cfg"), r"^version = (3\.\d+)")[:1])
    return [
        f"The application's {name} requires Python {wanted}, but this host uses {used}. Set celery_app_python to a matching interpreter."
        for name, pattern in PYTHONS.items()
        for wanted in matches_of(os.path.join(release, "app", name), pattern)[:1]
        if used and wanted != used
    ]


def matches_of(path: str, pattern: str) -> list[str]:
    """Return what a pattern finds in the lines of a file; nothing if there is no such file."""
    if not os.path.isfile(path):
        return []
    with open(path, encoding="utf-8", errors="replace") as file:
        return re.findall(pattern, file.read(), re.MULTILINE)


class Site:
    """The revisions of an application on this host."""

    def __init__(self, module: AnsibleModule, systemd: Systemd) -> None:
        self._module = module
        self._systemd = systemd
        self.application = module.params["application"]
        self._top = os.path.join(module.params["path"], self.application)
        self._current = os.path.join(self._top, "current")
        self._previous = os.path.join(self._top, PREVIOUS)
        self._next = os.path.join(self._top, "next")
        self._paths = list(contents_of(self._next, module.params["contents"]))
        #: What an earlier run wrote, and this one does not want.
        self.stale = sorted(set(contents_of(self._next, ["*"])) - set(self._paths)) if module.params["state"] == "checked" else []
        for path in [] if module.check_mode else self.stale:
            os.unlink(os.path.join(self._next, path))
        self.wanted = identity(self._next, self._paths)

    def folder(self, revision: str) -> str:
        """Return the folder of a revision."""
        return os.path.join(self._top, "revisions", revision)

    def running(self) -> str:
        """Return the current revision; '' if there is none."""
        return os.path.basename(os.readlink(self._current)) if os.path.islink(self._current) else ""

    def new_release(self) -> bool:
        """Tell whether the wanted revision has another release than the current one."""
        return os.path.realpath(os.path.join(self._next, RELEASE)) != os.path.realpath(os.path.join(self._current, RELEASE))

    def units(self, revision: str) -> dict[str, str]:
        """Return the names of the files of a revision's units, by unit: workers before beat, which sends to them."""
        folder = os.path.join(self.folder(revision), "units")
        names = os.listdir(folder) if revision and os.path.isdir(folder) else []
        return {unit_of(name): name for name in sorted(names, key=lambda name: (unit_of(name).endswith("-beat.service"), name))}

    def check(self) -> None:
        """Run the check of the wanted revision.

        Raises:
            UnitError: if it fails, with the end of what it printed.
        """
        command = self._module.params["check_command"]
        if not command or self.wanted == self.running():
            return
        code, out, error = self._module.run_command(["timeout", str(CHECK_TIME), *command])
        if code:
            lines = (out + error).strip().splitlines()[-CHECK_LINES:]
            lines += [WRITABLE] if any("Read-only file system" in line for line in lines) else []
            lines += other_python(os.path.join(self._next, RELEASE))
            raise UnitError(
                "The application failed to start with the new settings. The running services were not changed.\n" + "\n".join(lines)
            )

    def _try(self) -> None:
        """Let the services show that they do their work.

        Raises:
            UnitError: if they do not. That a broker is away says nothing of them.
        """
        command = self._module.params["try_command"]
        if command and not os.path.exists(DRAINED):
            code, out, error = self._module.run_command(["timeout", str(CHECK_TIME), *command])
            if code == 1:
                raise UnitError(
                    "The services started, but did not run a test task.\n" + "\n".join((out + error).strip().splitlines()[-CHECK_LINES:])
                )

    def link(self) -> None:
        """Point the names by which all is known outside to the current revision."""
        for link in self._module.params["links"]:
            replace_link(link["path"], os.path.join(self._current, link["to"]))

    def switch(self, revision: str, previous: str) -> dict[str, str]:
        """Make a revision the current one, and let all services run with it; return what was done, by unit.

        Args:
            revision: its name.
            previous: the release that a rollback leads to from then on; '' if there is none.

        Raises:
            UnitError: if a unit does not come up.
        """
        units = self.units(revision)
        gone = [unit for unit in linked_units(self.application) if unit not in units]
        for unit in gone:
            # It is stopped last, by which time others take its tasks, and as its own file wants it.
            for path in sorted(glob.glob(f"{self.folder('*')}/units/{glob.escape(os.path.splitext(unit)[0])}.*")):
                link_unit(path)
        # First, so that a run that is killed after the switch has noted it, too.
        if previous:
            replace_link(self._previous, previous)
        else:
            remove_files(self._previous)
        replace_link(self._current, f"revisions/{revision}")
        self.link()
        for name in units.values():
            link_unit(f"{self._current}/units/{name}")
        # Until a deploy has replaced it, celery-exec of version 0.2.0 needs them.
        if os.path.islink(f"{UNITS}/celery-{self.application}-exec@.service.d/{PLATFORM}"):
            remove_drop_ins(self._systemd, self._top, *prefixes_of(self.application))
        self._systemd("daemon-reload")
        shared = self._shared(revision)
        drained = os.path.exists(DRAINED)
        done = {unit: self._systemd.bring(unit, shared, kept=drained) for unit in units}
        done |= {unit: "removed" for unit in gone if remove_unit(self._systemd, unit)}
        return {unit: what for unit, what in done.items() if what}

    def activate(self) -> dict[str, str]:
        """Make the wanted revision the current one; if it does not run, the services run as before.

        Raises:
            UnitError: if a unit does not come up.
        """
        before = self.running()
        if self.wanted != before and not os.path.isdir(self.folder(self.wanted)):
            copy(self._next, self._paths, self.folder(self.wanted))
        previous = os.path.realpath(self._previous) if os.path.islink(self._previous) else ""
        ran, runs = (os.path.realpath(os.path.join(self.folder(revision), RELEASE)) for revision in (before, self.wanted))
        try:
            done = self.switch(self.wanted, ran if before and ran != runs else previous)
            if before and self.wanted != before:
                self._try()
        except UnitError as error:
            if not before or before == self.wanted:
                raise
            try:
                self.switch(before, previous)
            except UnitError as second:
                raise UnitError(
                    f"The new revision failed to start. Rolled back to the previous revision, which also failed to start.\n{second}"
                ) from error
            raise UnitError(f"The new revision failed to start. Rolled back to the previous revision.\n{error}") from error
        if self.wanted != before:
            self._prune({self.wanted, before})
        return done

    def would_do(self) -> dict[str, str]:
        """Return what activating the wanted revision would do with units."""
        running = self.running()
        if not running:
            return {}
        shared = self._shared(running)
        drained = os.path.exists(DRAINED)
        done = {unit: self._systemd.bring(unit, shared, check=True, kept=drained) for unit in self.units(running)}
        return {unit: what for unit, what in done.items() if what}

    def _prune(self, keep: set[str]) -> None:
        """Remove the revisions that are not to be kept, since they hold secrets, and releases that nobody will go back to."""
        top = os.path.join(self._top, "revisions")
        for name in set(os.listdir(top)) - keep:
            shutil.rmtree(os.path.join(top, name), ignore_errors=True)
        releases = self._module.params["releases"]
        if os.path.isdir(releases):
            links = [*glob.glob(f"{top}/*/{RELEASE}"), self._previous]
            used = {os.path.realpath(path) for path in links}
            others = {path for path in glob.glob(f"{os.path.realpath(releases)}/*") if is_own_release(path)} - used
            for path in sorted(others, key=os.path.getmtime, reverse=True)[self._module.params["keep_releases"] :]:
                if os.path.exists(f"{path}/image"):
                    self._module.run_command(["podman", "image", "rm", "--ignore", *image_names(path)])
                shutil.rmtree(path, ignore_errors=True)
                self._systemd.removed.append(path)

    def _shared(self, revision: str) -> str:
        """Return a digest of what all services of a revision share: all but their units."""
        folder = self.folder(revision)
        return identity(folder, [path for path in contents_of(folder, ["*"]) if not path.startswith("units/")])


def image_names(release: str) -> list[str]:
    """Return the names of a release's image, with the registry's if it was pulled: Podman keeps an image that has a name left."""
    with open(f"{release}/image", encoding="utf-8") as file:
        names = [file.read()]
    if os.path.exists(f"{release}/.complete"):
        with open(f"{release}/.complete", encoding="utf-8") as file:
            origin = file.read().strip()
        # Ours ends with a digest of the registry's (site_image). An image that was built has its source there.
        if names[0].endswith(":" + hashlib.sha1(origin.encode(), usedforsecurity=False).hexdigest()[:12]):
            names.append(origin)
    return names


def remove_others(top: str, keep: list[str], systemd: Systemd, check: bool) -> list[str]:
    """Stop and remove all applications of this host but some; return their names. Their state and their logs stay.

    Raises:
        UnitError: if a unit does not stop.
        OSError: if something cannot be removed.
    """
    names = sorted(os.path.basename(os.path.dirname(path)) for path in glob.glob(f"{top}/*/next"))
    gone = [name for name in names if name not in keep and contains(f"{top}/{name}/next/{PLATFORM}", f"EnvironmentFile={top}/{name}/")]
    for name in [] if check else gone:
        own = os.path.join(top, name)
        for unit in linked_units(name):
            remove_unit(systemd, unit)
        remove_drop_ins(systemd, own, *prefixes_of(name), f"celery-{name}-exec@", f"celery-{name}-exec.next@")
        home = os.path.dirname(os.path.dirname(os.path.realpath(os.path.join(own, "next", RELEASE))))
        links = [f"{home}/current", f"{own}/celery.env", f"{own}/credentials"]
        systemd.discard(*(path for path in links if os.path.islink(path) and os.readlink(path).startswith(f"{own}/")))
        files = {
            f"/etc/logrotate.d/celery-{name}": LOGROTATE_SIGNATURE,
            f"/etc/tmpfiles.d/celery-{name}.conf": f"e /var/lib/celery/{name}/",
        }
        systemd.discard(*(path for path, signature in files.items() if contains(path, signature)))
        # The proof comes last, so that the next run finishes an interrupted removal.
        systemd.discard(*(os.path.join(own, part) for part in (PREVIOUS, "current", "revisions", "next")))
        remove_if_empty(own)
    return gone


def remove_producers(keep: list[str], systemd: Systemd, check: bool) -> list[str]:
    """Remove what services of this host were given to send tasks of applications, but of some; return the applications' names.

    The services are restarted without it, also where `celery_producer_restart` is false: a process that is forked later, or reloads,
    would look for the package that is gone.

    Raises:
        UnitError: if a service does not run without it.
        OSError: if something cannot be removed.
    """
    # The runtime package proves that a role wrote both directories of an application.
    gone = sorted({path.split("/")[-2] for path in glob.glob(f"{PRODUCERS[1]}/*/celery_platform")} - set(keep))
    for name in [] if check else gone:
        for path in sorted(glob.glob(f"{UNITS}/*.d/celery-producer-{name}.conf")):
            systemd.discard(path)
            systemd("daemon-reload")
            systemd.restart(os.path.basename(os.path.dirname(path)).removesuffix(".d"))
        systemd.discard(*(os.path.join(folder, name) for folder in PRODUCERS))
    if gone and not check and not keep:
        systemd.discard(PRODUCER_EXEC)
        remove_if_empty(*PRODUCERS)
    return gone


def work(module: AnsibleModule, systemd: Systemd) -> dict[str, Any]:
    """Do what the module is asked for and return its result.

    Raises:
        UnitError: if the check fails or a unit does not come into its state.
        OSError: if a file cannot be written.
    """
    state = module.params["state"]
    if state == "absent":
        gone = []
        if module.params["keep"] is not None:
            gone += remove_others(module.params["path"], module.params["keep"], systemd, module.check_mode)
        if module.params["keep_producers"] is not None:
            gone += [f"{name} (producers)" for name in remove_producers(module.params["keep_producers"], systemd, module.check_mode)]
        return {"changed": bool(gone), "removed": gone}
    site, legacy = Site(module, systemd), LegacyLayout(module.params["path"])
    result = {"revision": site.wanted, "new_release": site.new_release()}
    if state == "checked":
        if not module.check_mode:
            if legacy.is_here():
                legacy.open_directories()
            site.check()
        return {"changed": bool(site.stale), "removed": site.stale, **result}
    earlier = legacy.is_here()
    if module.check_mode:
        done = site.would_do()
        return {"changed": earlier or site.wanted != site.running() or bool(done), "done": done, **result}
    if earlier:
        if legacy.user() != module.params["user"]:
            module.warn(
                f"The services of {site.application} now run as {module.params['user']}. If a database or a directory expects the account "
                f"{legacy.user()}, set celery_app_user: {legacy.user()} and deploy again."
            )
        legacy.migrate(systemd, *(module.params[name] for name in ("application", "user", "releases", "writable_paths")))
    changed = earlier or site.wanted != site.running()
    done = site.activate()
    return {"changed": changed or bool(done), "done": done, **result}


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "application": {"type": "str"},
            "path": {"type": "path", "default": "/etc/celery"},
            "keep": {"type": "list", "elements": "str"},
            "keep_producers": {"type": "list", "elements": "str"},
            "contents": {"type": "list", "elements": "str", "default": ["*"]},
            "state": {"type": "str", "choices": ["checked", "active", "absent"], "default": "active"},
            "check_command": {"type": "list", "elements": "str", "default": []},
            "try_command": {"type": "list", "elements": "str", "default": []},
            "releases": {"type": "path"},
            "keep_releases": {"type": "int", "default": 3},
            "user": {"type": "str"},
            "writable_paths": {"type": "list", "elements": "path", "default": []},
            "links": {
                "type": "list",
                "elements": "dict",
                "default": [],
                "options": {"path": {"type": "path", "required": True}, "to": {"type": "str", "required": True}},
            },
        },
        required_if=[("state", "checked", ["application"]), ("state", "active", ["application", "releases", "user"])],
        supports_check_mode=True,
    )
    with open(LOCK, "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        systemd = Systemd(module)
        result_of(module, lambda: work(module, systemd), systemd.removed)


if __name__ == "__main__":
    main()
