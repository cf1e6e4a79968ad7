#!/usr/bin/python
"""Ansible module `redis_prepare`: validate a new configuration, and secure the data and users that must outlast it."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_prepare
short_description: Validate the new configuration of a Redis or Sentinel, and write its ACL file (internal)
description:
  - Starts the installed server with the new configuration in a temporary directory, without a network port. If that fails, nothing is
    changed.
  - Writes the ACL file with the inventory's users and all users that no role created. Deletes managed users that have left the inventory.
  - Applies the users to a running cache, and empties the databases that change their owner.
  - Before a takeover, writes all data into the append-only file, which is the only file that the new configuration loads.
options:
  settings: {description: The text of the new configuration., type: str, required: true}
  users: {description: "The inventory's users, as the text of an ACL file.", type: str, required: true}
  config: {description: The role's configuration file., type: path, required: true}
  acl: {description: The role's ACL file., type: path, required: true}
  base: {description: "The host's own configuration file. A Redis reads it first; a Sentinel inherits only its users.", type: path}
  base_copy: {description: "Where to write a copy of O(base) without users, if it defines any.", type: path}
  state: {description: The file in which the server stores the address of the master., type: path}
  master_name: {description: "For a Sentinel, the name of the master.", type: str}
  keep_default_login: {description: Keep accepting the password that C(default) had before a takeover., type: bool, default: true}
  owners: {description: "For the cache, the applications that own a database.", type: list, elements: str}
extends_documentation_fragment: celery_platform.stack.redis_server
author: Celery Platform
"""

RETURN = r"""
configured: {description: Whether there is a configuration in use that a failed run can return to., returned: success, type: bool}
fault: {description: "Why the deployed server does not accept connections, or an empty string.", returned: success, type: str}
degraded: {description: "A fault that needs no restart, such as full memory, or an empty string.", returned: success, type: str}
locked_out: {description: Whether the fault is that the server rejects the administrator's passwords., returned: success, type: bool}
state_removed: {description: Whether a Sentinel's damaged state file was moved away., returned: success, type: bool}
users: {description: 'The change (added, changed or removed) of each affected user.', returned: success, type: dict}
emptied: {description: The databases of the cache that change their owner., returned: success, type: list, elements: int}
"""

import os
import pwd
import socket
from contextlib import suppress
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host import pending_files, safe_paths
from ..module_utils.host.restart_reasons import compare
from ..module_utils.host.systemd_units import Systemd
from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.redis import cache_owners
from ..module_utils.redis.acl import Record, Users, divide, generated, is_own, live_users, parse_users, render, users_in
from ..module_utils.redis.client import SERVER, Client, RedisError, aof_manifest, configuration, connect, settings_of, words_of, write_file
from ..module_utils.redis.health import LOCKED_OUT, Health, as_configured, degradation, diagnose
from ..module_utils.redis.takeover import DATA_TIME, WILDCARDS, Existing, administrator_passwords, is_running, wait_for_rewrite
from ..module_utils.redis.trial import Rejected, private_server

COPY_HEADER = "# Ansible managed: a copy of {} without its users, which are in the ACL file. Edit the original and run the playbook.\n"


class Refused(Exception):
    """The new configuration would lose data or users; the message has the fix."""


class Preparation:
    """One server, its present state and its new configuration."""

    def __init__(self, module: AnsibleModule, systemd: Systemd) -> None:
        self.module, self.arguments, self.check = module, module.params, module.check_mode
        self.server, self.acl = self.arguments["server"], self.arguments["acl"]
        self.service = self.server["service"]
        self.is_sentinel = bool(self.arguments["master_name"])
        self.existing = Existing(self.arguments["base"] or "")
        self.record = Record.read(self.acl)
        self.managed = systemd.manages(self.service)
        self.takeover = bool(self.arguments["base"]) and (not self.managed or bool(self.record.takeover))
        self.present = settings_of(configuration(self.arguments["config"], lenient=True))
        self._running_server = as_configured(self.server, self.present)
        deployed = self.managed and not self.takeover
        health = diagnose(systemd, self._running_server, wait=not self.check) if deployed else Health()
        self._rebinds = False
        if health.fault and (moved := self._at_previous_address(systemd)):
            self._rebinds = not self.is_sentinel
            health = Health("its addresses change, which needs a restart") if self.is_sentinel else Health(client=moved)
        self.running = is_running(systemd.show(self.service))
        self.client = self._connect() if self.running and not deployed else health.client
        self.fault = health.fault
        self.degraded = degradation(health.client) if health.client and not self.is_sentinel else ""
        self.changed = self.state_removed = self.users_changed = False
        self.users: dict[str, str] = {}
        self.emptied: list[int] = []

    def _at_previous_address(self, systemd: Systemd) -> Client | None:
        """Return a connection to a healthy server that does not listen on the inventory's address yet."""
        binds = [WILDCARDS.get(address, address) for address in self.present.get("bind", "").split() if not address.startswith("-")]
        if not binds or self.server["address"] in binds:
            return None
        health = diagnose(systemd, self._running_server | {"address": binds[0]}, wait=False)
        return None if health.fault else health.client

    def _connect(self) -> Client | None:
        if self.takeover and not self.managed and not self.is_sentinel:
            return self.existing.log_in(self.server, DATA_TIME)
        with suppress(OSError, RedisError):
            return connect(self._running_server, timeout=30)
        return self.existing.log_in(self.server, DATA_TIME) if self.takeover and not self.is_sentinel else None

    def run(self) -> None:
        """Validate, then change the host.

        Raises:
            Refused: if data or users would be lost.
            Rejected: if the server does not start with the new configuration.
            OSError: if a file cannot be read or written.
            RedisError: if the running server refuses a command.
        """
        wanted = parse_users(self.arguments["users"])
        live = live_users(self.client) if self.client else None
        managed, others = self.sort_users(wanted, live)
        warnings = self.inherit_password(live, wanted["default"]) if self.takeover and not self.managed and not self.is_sentinel else []
        if not self.arguments["keep_default_login"] and self.record.inherited_passwords:
            self.record.inherited_passwords = []
            warnings.append(f"Removed the password that the default user of {self.service} had before the takeover.")
        wanted["default"] += [password for password in self.record.inherited_passwords if password not in wanted["default"]]
        validate = self.validate_sentinel if self.is_sentinel else self.validate
        try:
            validate(render(wanted | others))
        except Rejected:
            self.check_base(wanted)
            invalid = self.invalid_users(wanted, others)
            if not invalid:
                raise
            others = {name: rules for name, rules in others.items() if name not in invalid}
            validate(render(wanted | others))
            self.write(f"{self.acl}.damaged", safe_paths.read_text(self.acl, errors="surrogateescape"))
            warnings.append(f"Removed users with invalid rules from {self.acl}: {invalid!r:.200}. {self.acl}.damaged is a copy.")
        text = render(wanted | others)
        if self._rebinds and self.client and not self.check:
            # Make the running server listen on the new address now, because the tasks that follow connect to it.
            bind = next(words_of(line)[1:] for line in self.arguments["settings"].splitlines() if line.startswith("bind "))
            self.client("CONFIG", "SET", "bind", " ".join(bind))
        if self.takeover:
            self.take_over(warnings)
        if self.arguments["base_copy"] and self.existing.has_user_directives:
            self.write(self.arguments["base_copy"], COPY_HEADER.format(self.arguments["base"]) + "\n".join([*self.existing.lines(), ""]))
        self.store_users(text, set(wanted), managed - set(wanted), others)
        if self.arguments.get("owners") is not None and self.client and live:
            before = {name: rules for name, rules in live.items() if name in managed}
            self.emptied = cache_owners.databases_to_empty(before, wanted, self.arguments["owners"])
            if not self.check:
                cache_owners.apply_users(self.client, before, wanted, self.arguments["owners"])
        for warning in warnings:
            self.module.warn(warning)

    def rejection(self, lines: list[str], users: Users) -> str:
        """Return why the server does not start with a configuration; '' if it does."""
        try:
            with private_server(self.server, lines, render(users)):
                return ""
        except Rejected as error:
            return str(error) or "It printed no error."

    def check_base(self, wanted: Users) -> None:
        """Raise Refused if the error is in the host's own configuration file, which the role never edits."""
        if self.is_sentinel or self.rejection(self.new_lines(), wanted):
            return
        if error := self.rejection([*self.existing.lines(), *self.new_lines()], wanted):
            raise Refused(f"Redis rejects {self.arguments['base']}, which Celery Platform does not manage. Edit it on the host.\n{error}")

    def invalid_users(self, wanted: Users, others: Users) -> list[str]:
        """Return the users that were added to the role's ACL file with rules that prevent a start."""
        lines = [] if self.is_sentinel else [*self.existing.lines(), *self.new_lines()]
        if self.takeover or not others or self.rejection(lines, wanted):
            return []
        return [name for name, rules in others.items() if self.rejection(lines, wanted | {name: rules})]

    def sort_users(self, wanted: Users, live: Users | None) -> tuple[set[str], Users]:
        """Return the names of the managed users, and all other users."""
        stored, recorded = users_in(self.acl), os.path.exists(Record.path(self.acl))
        # Also accept a Sentinel's ACL file by its generated user. Earlier versions left that file behind when a Sentinel left its group.
        if stored and not is_own(self.acl, self.arguments["config"]) and not (self.is_sentinel and "sentinel" in generated(stored)):
            raise Refused(f"{self.acl} was not written by Celery Platform. Rename it.")
        managed, others = divide(self.record, stored, live)
        if self.takeover and not self.managed:
            defined = {name: rules for name, rules in self.existing.users().items() if name not in managed}
            others = dict(sorted((others | defined | {name: rules for name, rules in (live or {}).items() if name in others}).items()))
        if self.managed and not recorded:
            # Without a record, treat the wanted users as managed, because earlier versions overwrote them in every run.
            others = {name: rules for name, rules in others.items() if name not in wanted}
        if taken := ", ".join(sorted(set(others) & set(wanted))):
            raise Refused(
                f"Redis has users that Celery Platform did not create, but whose names the inventory needs: {taken}. "
                "Change the names in the inventory, or delete those users with ACL DELUSER."
            )
        return managed, others

    def inherit_password(self, live: Users | None, own: list[str]) -> list[str]:
        """Record the passwords of `default` that its new rules lack; return warnings about clients that can no longer log in."""
        rules = (live or self.existing.users())["default"]
        passwords = administrator_passwords(rules)
        self.record.inherited_passwords = [one for one in passwords if one not in own and self.arguments["keep_default_login"]]
        if self.record.inherited_passwords:
            return ["The previous password of the Redis default user stays valid until you set redis_keep_default_login: false."]
        locked_out = self.in_use() and "off" not in rules and not set(passwords) & set(own)
        return ["Clients that log in as the Redis default user now need the password in redis_requirepass."] if locked_out else []

    def in_use(self) -> bool:
        """Return whether the server runs or has data."""
        return self.running or (not self.is_sentinel and (self.existing.snapshot.exists() or self.existing.has_aof()))

    def new_lines(self) -> list[str]:
        """Return the new configuration without the directive `dir`, whose directory may exist only while the service runs."""
        return [line for line in self.arguments["settings"].split("\n") if not line.startswith("dir ")]

    def validate(self, users: str) -> None:
        """Start a Redis with the new configuration, and check that it would find all data."""
        with private_server(self.server, [*self.existing.lines(), *self.new_lines()], users) as trial:
            new = trial.pairs("CONFIG", "GET", "*") | {"dir": self.existing.directory}
        if new["cluster-enabled"] == "yes":
            raise Refused("Redis Cluster is not supported. Remove cluster-enabled.")
        if not self.arguments["base"]:
            return
        stored = self.existing.settings | self.present
        old = self.client.pairs("CONFIG", "GET", "*") if self.client else stored
        before, after = aof_manifest(old), aof_manifest(new)
        if before.exists() and before.resolve() != after.resolve() and (self.client or not after.exists()):
            fix = "Restore dir, appenddirname and appendfilename, or stop Redis and move the files first."
            raise Refused(f"Redis would start empty, because it would read {after} instead of {before}. {fix}")
        if self.client and int(new["databases"]) < int(old["databases"]):
            needed = max((int(name.removeprefix("db")) + 1 for name in self.client.info("keyspace")), default=0)
            if needed > int(new["databases"]):
                raise Refused(f"Database {needed - 1} has keys. Set databases in redis_settings to at least {needed}.")
            if not self.check and self.client.info("persistence")["aof_enabled"] == "1":
                # Rewrite the append-only file, because Redis cannot load a file that selects a removed database, even an empty one.
                wait_for_rewrite(self.client)
                self.client("BGREWRITEAOF")
                wait_for_rewrite(self.client)

    def validate_sentinel(self, users: str) -> None:
        """Start a Sentinel with the new configuration, and move a state file away with which it cannot start."""
        name, state = self.arguments["master_name"], self.arguments["state"]
        watched = watched_masters(state)
        if watched and name not in watched:
            raise Refused(f"Sentinel and its clients use the master name {watched[0]}. Set redis_sentinel_master: {watched[0]}.")
        # Use a port that is reserved but not listening, because the trial must not contact the real master.
        with socket.socket() as reserved:
            reserved.bind(("127.0.0.1", 0))
            lines = [f"sentinel monitor {name} 127.0.0.1 {reserved.getsockname()[1]} 1", *self.new_lines()]
            with private_server(self.server, lines, users):
                pass
            damaged = os.path.exists(state) and not self.running and not watched
            if watched and not self.running:
                # Omit the lines that name other servers.
                stored = [line for directive, _, line in configuration(state) if directive != "sentinel"]
                damaged = bool(self.rejection([*stored, *lines], parse_users(users)))
        if damaged:
            self.changed = self.state_removed = True
            if not self.check:
                safe_paths.rename(state, f"{state}.damaged")
            self.module.warn(f"Moved the damaged {state} to {state}.damaged. Sentinel asks the other hosts for the master.")

    def take_over(self, warnings: list[str]) -> None:
        """Secure the data of a server that does not run with the role's configuration yet, and add warnings about what changes."""
        if self.managed or self.in_use():
            self.record.takeover = self.record.takeover if self.managed else "running" if self.running else "stopped"
            warnings += self.differences()
        if self.check or self.is_sentinel or not self.record.takeover:
            return
        if self.client:
            warnings += self.existing.save_running(self.client)
        elif not self.managed:
            warnings += self.existing.save_stopped(self.server)
        replicated = "\nreplica-announce-ip " in self.arguments["settings"]
        if not replicated and not os.path.lexists(self.arguments["state"]):
            # Create an empty state file, because the drop-in needs it. Without it, an interrupted run would leave a server that cannot
            # start.
            account = pwd.getpwnam(self.server["user"])
            write_file(self.arguments["state"], "", (account.pw_uid, account.pw_gid))

    def differences(self) -> list[str]:
        """Return the warning about a takeover. The preflight has reported its effects on the clients of a Redis."""
        if self.is_sentinel:
            return [f"Taking over {self.service}: it stops monitoring {', '.join(watched_masters(self.arguments['base'])) or 'nothing'}."]
        return [f"Taking over {self.service}: it is restarted."]

    def store_users(self, text: str, wanted: set[str], obsolete: set[str], others: Users) -> None:
        """Write the ACL file and its record, and delete the managed users that have left the inventory."""
        present = obsolete & {*users_in(self.acl), *(live_users(self.client) if self.client else ())}
        # Obsolete users stay in the record until they are gone, so that an interrupted run cannot make them look foreign.
        self.record.managed, self.record.kept = sorted(wanted | obsolete), list(others)
        self.changed |= self.record.write(self.acl, self.check)
        self.users = compare(users_in(self.acl), parse_users(text))
        self.users_changed = self.write(self.acl, text)
        if obsolete and not self.check and (self.client or not self.running):
            if self.client:
                self.client("ACL", "DELUSER", *obsolete)
            self.record.managed = sorted(wanted)
            self.changed |= self.record.write(self.acl)
        if present:
            self.module.warn(f"Removed users of {self.service} that are no longer in the inventory: {', '.join(sorted(present))}")

    def write(self, path: str, text: str) -> bool:
        """Write a file that only root and the server can read; return whether it differed."""
        differed = write_file(path, text, (os.getuid(), pwd.getpwnam(self.server["user"]).pw_gid), self.check)
        self.changed |= differed
        return differed


def watched_masters(path: str) -> list[str]:
    """Return the masters that a Sentinel's file names; none if it is missing or damaged."""
    try:
        directives = configuration(path)
    except ValueError:
        return []
    if any("\0" in line for _, _, line in directives):
        return []
    return [words[1] for name, words, _ in directives if name == "sentinel" and words[:1] == ["monitor"] and len(words) == 5]


ARGUMENTS: dict[str, Any] = {
    "server": SERVER,
    "settings": {"type": "str", "required": True, "no_log": True},
    "users": {"type": "str", "required": True, "no_log": True},
    "config": {"type": "path", "required": True},
    "acl": {"type": "path", "required": True},
    "base": {"type": "path"},
    "base_copy": {"type": "path"},
    "state": {"type": "path"},
    "master_name": {"type": "str"},
    "keep_default_login": {"type": "bool", "default": True},
    "owners": {"type": "list", "elements": "str"},
}


def main() -> None:
    """Run the module."""
    module = UnloggedModule(ARGUMENTS, supports_check_mode=True)
    service = module.params["server"]["service"]
    try:
        preparation = Preparation(module, Systemd(module))
        preparation.run()
    except Rejected as error:
        fix = "Correct the corresponding redis_* variable in the inventory."
        module.fail_json(msg=f"{service} would not start with the new configuration, so the current one was kept.\n{error}\n{fix}")
    except (Refused, OSError, RedisError, ValueError) as error:
        module.fail_json(msg=f"The configuration of {service} was not changed. {error}")
    configured = preparation.managed or preparation.in_use()
    health = {"fault": preparation.fault, "degraded": preparation.degraded, "locked_out": preparation.fault == LOCKED_OUT}
    files: dict[str, Any] = {"state_removed": preparation.state_removed, "users": preparation.users, "emptied": preparation.emptied}
    if module.check_mode and preparation.users_changed:
        # Omit the content, which a verbose run would print.
        files[pending_files.NAME] = [{"path": preparation.acl, "state": "file", "content": None}]
    module.exit_json(changed=preparation.changed, configured=configured, **files, **health)


if __name__ == "__main__":
    main()
