"""Module `redis_inspect`: whether the role can configure the host's Redis."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host import systemctl
from ..host.ownership import is_managed
from ..redis import cache_owners
from ..redis.acl import Record, is_own, live_users
from ..redis.client import SERVER, Client, RedisError, aof_manifest, configuration, connect, plain, settings_of
from ..redis.health import as_configured
from ..redis.lockouts import Listener, Preview, TakeoverPreview, addresses_of
from ..redis.takeover import WILDCARDS, Existing, is_running

#: A description of the obstacle, and its fix.
Obstacle = tuple[str, str]

#: Commands that the modules need under their own names.
NEEDED_COMMANDS = {"acl", "auth", "client", "config", "info", "ping", "role"}
#: Directories that the service's sandbox hides.
HIDDEN = re.compile(r"/(home|root|run/user|tmp|var/tmp)(/|$)")
SYSCTL_FILES = ("/etc/sysctl.conf", "/etc/sysctl.d/*.conf")


def unit_of(module: AnsibleModule, service: str) -> dict[str, str]:
    """Return the properties of a service."""
    properties = "--property=ActiveState,ExecStart,LoadState,SubState,Type,UnitFileState,User"
    return systemctl.parse(systemctl.run(module, "show", service, properties).output)


def choose_acl(paths: list[str], config: str, existing: Existing) -> str:
    """Return the path of the role's ACL file, which is never the path of somebody else's."""
    usual, other = paths
    if own := [path for path in (other, usual) if is_own(path, config)]:
        return own[0]
    return other if os.path.lexists(usual) or existing.acl == usual else usual


def overcommit() -> dict[str, str]:
    """Return the value of vm.overcommit_memory in each of the administrator's sysctl files that sets it."""
    setting = re.compile(r"^\s*-?vm[./]overcommit_memory\s*=\s*(\d)", re.MULTILINE)
    paths = [path for pattern in SYSCTL_FILES for path in sorted(glob.glob(pattern)) if os.path.isfile(path)]
    return {path: values[-1] for path in paths if (values := setting.findall(Path(path).read_text(errors="replace")))}


def unit_obstacles(unit: dict[str, str], arguments: dict[str, Any]) -> Iterator[Obstacle]:
    """Yield the changes to Debian's unit that the role's drop-in would conflict with."""
    service, user, base = arguments["server"]["service"], arguments["server"]["user"], arguments["base"]
    # Report a masked unit only if the package is installed. Removing the package can leave the unit masked, and installing it unmasks the
    # unit.
    if unit.get("LoadState") == "masked" and os.path.exists(f"/usr/bin/{user}-server"):
        yield f"{service} is masked", f"run systemctl unmask {service}"
    if unit.get("LoadState") != "loaded":
        return
    command = f"argv[]=/usr/bin/{user}-server {base} --supervised systemd --daemonize no ;"
    if command not in unit.get("ExecStart", "") or (unit["Type"], unit["User"]) != ("notify", user):
        fix = f"move its options into {base}, restore Debian's ExecStart, Type and User (systemctl cat {service}), and restart it"
        yield f"{service} has a custom ExecStart, Type or User", fix


def file_obstacles(existing: Existing, arguments: dict[str, Any]) -> Iterator[Obstacle]:
    """Yield the settings in redis.conf that prevent a takeover."""
    base, settings = arguments["base"], existing.settings
    if settings.get("cluster-enabled", "").lower() == "yes":
        yield "Redis is a cluster node", "use another host: Redis Cluster is not supported"
    if (settings.get("replicaof") or settings.get("slaveof") or "no one").lower() != "no one":
        yield "Redis is configured as a replica", f"run REPLICAOF NO ONE and remove replicaof from {base}, or use another host"
    renamed = {words[0].lower() for name, words, _ in existing.directives if name == "rename-command" and words}
    if needed := ", ".join(sorted(renamed & NEEDED_COMMANDS)):
        yield f"{base} renames {needed}", f"remove rename-command for {needed}, and restart Redis"
    if not os.path.isabs(existing.directory) or HIDDEN.match(os.path.realpath(existing.directory)):
        found = f"the data directory is {existing.directory or 'not set'}"
        yield found, f"set dir in {base} to an absolute path outside /home, /root and /tmp, and move the data there"


def running_obstacles(client: Client, existing: Existing, arguments: dict[str, Any]) -> Iterator[Obstacle]:
    """Yield the properties of the running server that prevent a takeover."""
    replication, live = client.info("replication"), client.pairs("CONFIG", "GET", "*")
    if replication["role"] != "master":
        yield "Redis is a replica", "run REPLICAOF NO ONE, or use another host"
    if replication["connected_slaves"] != "0":
        yield "Redis has replicas, which would lose their master", "detach them with REPLICAOF NO ONE"
    if aof_manifest(live).resolve() != existing.manifest.resolve() or live["dbfilename"] != existing.snapshot.name:
        yield f"Redis uses different data files than {arguments['base']} specifies", "correct the file, or run CONFIG REWRITE"
    used, limit = int(client.info("memory")["used_memory"]), plain(arguments["maxmemory"])
    if limit.isdigit() and 0 < int(limit) < used:
        yield f"Redis uses {used >> 20} MB, which exceeds the new memory limit, so it would refuse all writes", "raise redis_maxmemory"


def is_damaged(module: AnsibleModule, snapshot: Path) -> bool:
    """Return whether the server's user cannot load an RDB file.

    If the package's checker is not installed, return False: the later conversion of the file then reveals any damage.
    """
    user = module.params["server"]["user"]
    checker = module.get_bin_path(f"{user}-check-rdb")
    return bool(checker and module.run_command(["runuser", "-u", user, "--", checker, str(snapshot)], cwd="/")[0])


def takeover_obstacles(module: AnsibleModule, existing: Existing, running: bool, record: Record) -> Iterator[Obstacle]:
    """Yield the obstacles to a takeover without data loss."""
    arguments = module.params
    server, base, state = arguments["server"], arguments["base"], arguments["state"]
    yield from file_obstacles(existing, arguments)
    if os.path.lexists(state) and os.path.getsize(state) and not record.managed:
        yield f"{state} exists, and the role needs that path", "rename the file"
    users, has_data = existing.users(), existing.snapshot.exists() or existing.has_aof()
    port = existing.port() or int(existing.settings.get("tls-port", 0)) or server["port"]
    # Allow a new port only if Redis has never run and has its default port, because it then has no clients.
    if port != server["port"] and (running or has_data or port != 6379):
        yield f"Redis listens on port {port}, and changing the port would disconnect its clients", f"set redis_port: {port}"
    if running:
        try:
            client = existing.log_in(server)
            users, has_data = users | live_users(client), bool(client.info("keyspace"))
            yield from running_obstacles(client, existing, arguments)
        except RedisError:
            fix = f"set requirepass in {base} to the default user's password, or run SAVE and stop {server['service']}"
            yield "none of the passwords in the Redis configuration or the inventory grants administrator access", fix
        except OSError as error:
            yield f"Redis is running but cannot be inspected ({error})", f"wait until it responds, or run SAVE and stop {server['service']}"
    elif existing.data_is_in_snapshot() and is_damaged(module, existing.snapshot):
        yield f"{existing.snapshot} is damaged or unreadable", "restore it from a backup, or move it away to start empty"
    if taken := ", ".join(sorted(set(arguments["users"]) & set(users) - set(record.managed))):
        yield f"Redis already has users with names that the inventory uses: {taken}", "rename them in Redis or in the inventory"
    if has_data and arguments["replicated"]:
        fix = "take it over as the only host in the group redis, then add the other hosts and the Sentinels"
        yield "Redis has data, which it would lose as a replica", fix


def cache_obstacles(module: AnsibleModule) -> Iterator[Obstacle]:
    """Yield an instance or an ACL file that has the cache's name and that no role set up."""
    cache, fix = module.params["cache"], "rename it, or unset redis_cache_maxmemory"
    if not is_managed(cache["service"]):
        unit = unit_of(module, cache["service"])
        used = unit.get("ActiveState") in ("active", "activating") or unit.get("UnitFileState") == "enabled"
        if used or os.path.exists(module.params["base"].removesuffix(".conf") + "-cache.conf"):
            yield f"{cache['service']} exists and was not set up by Celery Platform", fix
    if os.path.lexists(cache["acl"]) and not is_own(cache["acl"], cache["config"]):
        yield f"{cache['acl']} exists and was not written by Celery Platform", fix


def listener_of(arguments: dict[str, Any], port: int, variable: str) -> Listener:
    """Return how the inventory wants Redis or the cache to accept connections."""
    has_tls = bool(arguments["server"]["tls"])
    base_tls_port = ""
    if variable == "redis_port":
        base_tls_port = settings_of(configuration(arguments["base"])).get("tls-port", "")
    if base_tls_port == str(port):
        base_tls_port = ""
    return Listener(addresses_of(arguments["bind"]), port, variable, has_tls, arguments["requires_certificate"], base_tls_port)


def takeover_effects(arguments: dict[str, Any], existing: Existing) -> dict[str, list[Any]]:
    """Return the effects of a takeover on a running Redis; none if it cannot be read, which `takeover_obstacles` reports."""
    with suppress(OSError, RedisError):
        listener = listener_of(arguments, arguments["server"]["port"], "redis_port")
        preview = TakeoverPreview(existing.log_in(arguments["server"]), listener, existing, arguments)
        lost = [[one["addr"], one["laddr"], one["db"], reason] for one in preview.clients if (reason := preview.lockout(one))]
        return {"report": list(preview.report()), "refusals": preview.refusals(), "lost_connections": lost}
    return {}


def database_refusals(client: Client, cache: dict[str, Any]) -> Iterator[str]:
    """Yield a sentence for each client or key of the cache that the inventory's databases would harm."""
    live = live_users(client)
    yield from cache_owners.refusals(client, live, cache["owners"], cache["databases"])
    yield from cache_owners.shared_database_refusals(client, live, cache["owners"], cache["custom_users"])
    yield from cache_owners.partial_run_refusals(live, cache["owners"], cache["excluded_hosts"])


def change_effects(module: AnsibleModule) -> dict[str, list[Any]]:
    """Return the effects of the inventory's port, addresses, TLS and databases on the clients of the deployed Redis and its cache."""
    arguments, cache = module.params, module.params["cache"]
    servers = [("Redis", arguments["server"], arguments["config"], "redis_port")]
    if cache:
        of_cache = arguments["server"] | {"service": cache["service"], "port": cache["port"]}
        servers.append(("Cache", of_cache, cache["config"], "redis_cache_port"))
    effects: dict[str, list[Any]] = {"report": [], "refusals": []}
    for title, server, config, variable in servers:
        present, listener = settings_of(configuration(config, lenient=True)), listener_of(arguments, int(server["port"]), variable)
        first = next((address for address in present.get("bind", "").split() if not address.startswith("-")), server["address"])
        try:
            client = connect(as_configured(server, present) | {"address": WILDCARDS.get(first, first), "accept_expired": True})
            preview = Preview(client, listener, arguments["own_users"])
            report, refusals = list(preview.report()), preview.refusals()
            if variable == "redis_cache_port":
                misplaced = list(database_refusals(client, cache))
                report, refusals = report + misplaced, refusals + misplaced
        except (OSError, RedisError) as error:
            # The clients cannot be listed. Continue if the listener is unchanged, so that a run can still repair a faulty server.
            reasons = listener.possible_lockouts(present)
            if not reasons or not is_running(unit_of(module, server["service"])):
                continue
            report = refusals = [f"Its clients cannot be listed ({str(error)[:200]!r}), and may be locked out, because {reasons[0]}."]
        effects["report"] += [f"{title}: {line}" for line in report]
        effects["refusals"] += [f"{title}: {line}" for line in refusals]
    return effects


def inspect(module: AnsibleModule) -> dict[str, Any]:
    """Return the module's result. Raises OSError or ValueError if a file is unreadable."""
    arguments = module.params
    existing, service = Existing(arguments["base"]), arguments["server"]["service"]
    acl = choose_acl(arguments["acl"], arguments["config"], existing)
    record, managed = Record.read(acl), is_managed(service)
    obstacles = list(cache_obstacles(module)) if arguments["cache"] else []
    effects = change_effects(module) if managed else {}
    if not managed and existing.directives:
        unit = unit_of(module, service)
        obstacles += [*unit_obstacles(unit, arguments), *takeover_obstacles(module, existing, is_running(unit), record)]
        effects = takeover_effects(arguments, existing) if is_running(unit) else {}
    own = settings_of(configuration(arguments["config"], arguments["config"].removesuffix(".conf") + "-secrets.conf", lenient=True))
    return {
        "acl": acl,
        "replication_user": own.get("masteruser", ""),
        "removable": [acl, Record.path(acl)] if is_own(acl, arguments["config"]) and not record.kept else [],
        "directory": existing.directory,
        "has_user_directives": existing.has_user_directives,
        "takeover": not managed or bool(record.takeover),
        "obstacles": [{"found": found, "fix": fix} for found, fix in obstacles],
        **effects,
    }


ARGUMENTS = {
    "server": SERVER,
    "base": {"type": "path", "required": True},
    "config": {"type": "path", "required": True},
    "state": {"type": "path", "required": True},
    "acl": {"type": "list", "elements": "path", "required": True},
    "users": {"type": "list", "elements": "str", "default": []},
    "bind": {"type": "list", "elements": "str", "default": []},
    "requires_certificate": {"type": "bool", "default": True},
    "own_users": {"type": "list", "elements": "str", "default": []},
    "settings": {"type": "dict", "default": {}},
    "keep_default_login": {"type": "bool", "default": True},
    "maxmemory": {"type": "str", "default": "0"},
    "replicated": {"type": "bool", "default": False},
    "cache": {"type": "dict"},
}


def probe(module: AnsibleModule) -> dict[str, Any]:
    """Return the module's result."""
    try:
        result = inspect(module)
    except (OSError, ValueError) as error:
        obstacle = {"found": f"the configuration of Redis is unreadable ({error})", "fix": f"correct {module.params['base']}"}
        result = {"obstacles": [obstacle], "removable": []}
    return {"overcommit": overcommit(), **result}
