"""The restricted broker users that the roles create, rendered from the roles' templates and installed on the test brokers.

The runtime's integration tests log in as these users. A test fails if the broker logs a denial, even if the code ignored the error.
RabbitMQ tests of the transport, of serialization, of self-declared queues and of forged messages keep all permissions.
"""

from __future__ import annotations

import functools
import json
import re
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import redis

from celery_platform.settings import Settings
from support import preflight
from support.sites import Site

APPLICATION, PRODUCER, MONITORING, ADMINISTRATOR = "shop", "shop-producer", "monitoring", "administrator"
#: For sites without a key prefix, which the roles never deploy: the application's commands, on all keys and channels.
UNPREFIXED = "unprefixed"
PASSWORD = preflight.SECRET


def _inventory(folder: str, broker: str, queues: tuple[str, ...], **more: object) -> preflight.Site:
    names = [f"celery_{part}_{broker}_password" for part in ("app", "producer", "monitor")] + ["rabbitmq_administrator_password"]
    groups = preflight.ONE_HOST | ({"rabbitmq": ["one"]} if broker == "rabbitmq" else {})
    variables = dict.fromkeys(names, PASSWORD) | {"celery_app_name": APPLICATION, "celery_app_queues": list(queues)}
    return preflight.site(Path(folder), groups, **variables, **more)


def allow_producer_control(request: pytest.FixtureRequest, site: Site, server: redis.Redis, queues: tuple[str, ...] = ("default",)) -> None:
    """Give the producer its permissions with `celery_app_producer_control` in a site's broker."""
    url = site.environment["CELERY_PLATFORM_BROKER_URL"]
    broker = "redis" if url.startswith("redis") else "rabbitmq"
    with tempfile.TemporaryDirectory() as folder:
        inventory = _inventory(folder, broker, queues, celery_app_producer_control=True)
        if broker == "rabbitmq":
            control, vhost = request.getfixturevalue("rabbitmq_node")[1], url.rpartition("/")[2]
            (rights,) = (item for item in inventory.value("__rabbitmq.definitions")["permissions"] if item["user"] == PRODUCER)
            control("set_permissions", "-p", vhost, PRODUCER, rights["configure"], rights["write"], rights["read"])
        else:
            (rules,) = re.findall(rf"^user {PRODUCER} .*", inventory.render("redis/templates/users.acl.j2"), re.MULTILINE)
            server.execute_command("ACL", "SETUSER", PRODUCER, "clearselectors", *re.findall(r"\([^)]*\)", rules))


# --- Redis ---


@functools.cache
def _acl_file(queues: tuple[str, ...]) -> str:
    with tempfile.TemporaryDirectory() as folder:
        return _inventory(folder, "redis", queues).render("redis/templates/users.acl.j2")


def add_redis_user(server: redis.Redis, name: str, *extra: str, like: str = "", queues: tuple[str, ...] = ("default",)) -> None:
    """Create a user with the role's rules for that name, or for the name `like`, followed by the `extra` rules."""
    (line,) = re.findall(rf"^user {like or name} (.*)$", _acl_file(queues), re.MULTILINE)
    # The rules are Debian 13's. Debian 12's Redis does not know this command.
    if tuple(map(int, server.info("server")["redis_version"].split("."))) < (7, 2):
        line = line.replace("+client|setinfo", "")
    server.execute_command("ACL", "SETUSER", name, "reset", *re.findall(r"\([^)]*\)|\S+", line), *extra)


def redis_denials(server: redis.Redis) -> list[str]:
    """Return what Redis has denied the roles' users since the last call, even if the client ignored the error."""
    entries = server.acl_log(128)
    server.acl_log_reset()
    users = (APPLICATION, UNPREFIXED, PRODUCER, MONITORING)
    return [f"{entry['username']}: {entry['reason']} {entry['object']}" for entry in entries if entry["username"] in users]


@contextmanager
def restricted_redis(url: str) -> Iterator[None]:
    """Make every site that names this Redis without a user log in as the application's user, and fail on any denial.

    The user has no password, so that a test can still point its site at another server.
    """
    server, address = redis.Redis.from_url(url), url.removeprefix("redis://")
    add_redis_user(server, APPLICATION, "nopass")
    add_redis_user(server, UNPREFIXED, "nopass", "allkeys", "allchannels", like=APPLICATION)
    server.acl_log_reset()

    def log_in(site: Site) -> None:
        user = APPLICATION if site.environment.get("CELERY_PLATFORM_KEY_PREFIX") else UNPREFIXED
        for name in site.environment.keys() & {"CELERY_PLATFORM_BROKER_URL", "CELERY_PLATFORM_RESULT_BACKEND"}:
            pattern = rf"^redis://({APPLICATION}@|{UNPREFIXED}@)?{re.escape(address)}\b"
            site.environment[name] = re.sub(pattern, f"redis://{user}@{address}", site.environment[name])

    with Site.observed_by(log_in):
        yield
    denied = redis_denials(server)
    assert not denied, f"Redis denied what model/redis_acl.py does not allow: {denied}"


# --- RabbitMQ ---


@functools.cache
def _definitions(queues: tuple[str, ...]) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as folder:
        return dict(_inventory(folder, "rabbitmq", queues).value("__rabbitmq.definitions"))


def import_definitions(control: Callable[..., str], vhost: str, queues: tuple[str, ...], *kinds: str) -> None:
    """Import the role's users and their permissions into a vhost, and these other kinds of definitions."""
    rendered = _definitions(queues)
    definitions = {kind: [item | {"vhost": vhost} for item in rendered[kind]] for kind in ("permissions", *kinds)}
    definitions["users"] = [user | {"password": PASSWORD} for user in rendered["users"]]
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(definitions, file)
        file.flush()
        control("eval", f'{{ok, Json}} = file:read_file("{file.name}"), ok = rabbit_definitions:import_raw(Json).')


class RabbitMQLog:
    """The log of the test node, which records each refused operation."""

    def __init__(self, control: Callable[..., str]) -> None:
        self.path = Path(control("eval", 'os:getenv("HOME").').strip('"'), "out")
        self.position = self.path.stat().st_size

    def denials(self) -> list[str]:
        """Return what RabbitMQ has denied the roles' users since the last call, even if the client ignored the error."""
        text = self.path.read_bytes()[self.position :]
        self.position += len(text)
        return re.findall(rf"access to .* refused for user '(?:{APPLICATION}|{PRODUCER}|{MONITORING})'", text.decode(errors="replace"))


@pytest.fixture
def rabbitmq_log(rabbitmq_node: tuple[str, Callable[..., str]]) -> Iterator[RabbitMQLog]:
    """Fail the test if RabbitMQ denies the roles' users anything, and delete those users afterwards."""
    control = rabbitmq_node[1]
    log = RabbitMQLog(control)
    yield log
    denied = log.denials()
    names = ", ".join(f'<<"{name}">>' for name in (APPLICATION, PRODUCER, MONITORING, ADMINISTRATOR))
    control("eval", f'[catch rabbit_auth_backend_internal:delete_user(Name, <<"test">>) || Name <- [{names}]], ok.')
    assert not denied, f"RabbitMQ denied what plugins/plugin_utils/model/rabbitmq_definitions.py does not allow: {denied}"


@pytest.fixture
def restricted_rabbitmq(
    site: Site, rabbitmq: tuple[str, Any], rabbitmq_node: tuple[str, Callable[..., str]], rabbitmq_log: RabbitMQLog
) -> Iterator[str]:
    """Move the site to a vhost that the role has set up, as the application's user; return its URL. Queues follow the site's settings."""
    url = rabbitmq[0].replace("guest@", f"{APPLICATION}@")

    @functools.cache
    def define(queues: tuple[str, ...]) -> None:
        import_definitions(rabbitmq_node[1], url.rpartition("/")[2], queues, "policies", "exchanges", "queues", "bindings")

    def follow(changed: Site) -> None:
        if changed is site:
            text = site.environment.get("CELERY_PLATFORM_QUEUES")
            declared = {"queues": json.loads(text)} if text else {}
            define(tuple(queue.name for queue in Settings(application="shop:app", broker_url=url, **declared).queues))

    with Site.observed_by(follow):
        site.set(broker_url=url, declare_queues="false")
        site.secret(broker_password=PASSWORD)
        yield url
