"""Recognises the addresses of servers in variables, by their form and by a name that says so."""

from __future__ import annotations

import ipaddress
import re
from contextlib import suppress
from urllib.parse import urlsplit

from .env_file import KNOWN_SETTING, NUMBER, ORDINARY_VALUE, SECRET_NAME

#: A lab uses this name in place of a real server's. It never resolves (RFC 6761).
PLACEHOLDER = "placeholder.invalid"
#: The placeholder for a value that an application may parse as an IP address. It is a multicast address for examples (RFC 6676), so a
#: TCP connection to it fails at once.
IP_PLACEHOLDER = "233.252.0.1"
PLACEHOLDERS = (PLACEHOLDER, IP_PLACEHOLDER)
#: The URLs and the host variables of well-known databases, caches and brokers. A lab's guard does not depend on these lists.
SERVER_URL = re.compile(
    r"(?i)(postg|psql|pgsql|mysql|maria|mssql|oracle|mongo|cockroach|clickhouse|redis|valkey|amqp)[\w+]*://|.*\bdbname="
)
SERVER_HOST = re.compile(r"(\w+_)?(DB|DATABASE|POSTGRES|MYSQL|MONGO(DB)?|REDIS|RABBITMQ)_(\w+_)?(HOST|HOSTNAME|SERVER)(_\w+)?")
URL_NAME = re.compile(r"(?i)(.*_)?(url|uri|dsn|webhook|endpoint|proxy)s?")
HOST_NAME = re.compile(rf"(?i)(.*_|pg)?(host|hostname)s?|{SERVER_HOST.pattern}")
ADDRESS_NAME = re.compile(rf"{HOST_NAME.pattern}|(.*_)?(server|addr|address|addresse|fqdn|relay|relayhost|broker|node|peer)s?")
LOCAL = re.compile(r"(.*@)?(localhost|127(\.\d+){3}|0\.0\.0\.0|\[?::1?\]?|\*)(:[^:@]+)?")
_DOMAIN = r"(?:[A-Za-z0-9-]+\.)+[A-Za-z][A-Za-z0-9-]+"
#: In each pattern, the group `at` is an address.
ADDRESSES = tuple(
    map(
        re.compile,
        (
            r"(?<!unix)(?<!file)://(?P<at>(?:\{\{.*?\}\}|[^\s/'\"?#])+)",
            rf"\bgit@(?P<at>{_DOMAIN}):",
            rf"(?<![\w./@-])(?P<at>{_DOMAIN}):\d{{2,5}}(?![\w.])",
            rf"(?i)(?:host|hostname|server)[\"']?\s*[=: ]\s*[\"']?(?P<at>{_DOMAIN})(?![\w(])",
        ),
    )
)
#: An IPv4 address. It matches neither networks, which only admit connections, nor versions as in `Chrome/120.0.0.0`.
IPV4 = re.compile(r"(?<![\w.])(?<!==)(?<!\w/)(?P<at>(?:\d{1,3}\.){3}\d{1,3})(?![\w.]|/\d)")
KEEPS_IPV4 = re.compile(r"(?i)from|firewall_extra_rules|(.*_)?version")
#: Hosts that are recognised regardless of the variable's name: `db:5432`, and a connection string such as `Server=db;` or `Data Source=db`.
PLAIN_ADDRESSES = (
    re.compile(r"(?:^|[,\s@])(?P<at>[A-Za-z][\w-]*):\d{4,5}(?=$|[,/\s])"),
    re.compile(r"(?i)(?:^|[\s;?&])(?:host|hostaddr|server|data source) ?= ?(?P<at>[^\s;&/]+)"),
    re.compile(rf"(?:@|^(?=[^:]*:[/~]))(?P<at>{_DOMAIN}):[/~\w]"),
    re.compile(r"\[(?P<at>[0-9A-Fa-f]*:[0-9A-Fa-f:]+)\]:\d"),
)
#: Words that mark a host. They also count inside a name, as in DBHOST or SERVER_READ, if the value is a domain.
HOST_WORD = re.compile(r"(?i)host|server|addr")
#: A path, which may be a socket's. Two slashes begin the name of a file server.
PATH = re.compile(r"(unix:|\.{0,2})/(?!/).*")
#: Matches variable names whose value `login@host` is a mail address: those with `addr` or `admin`, but without `host`.
MAIL_NAME = re.compile(r"(?i)(?!.*host).*(addr|admin)")
#: Matches a variable that only selects a kind of broker, such as TASK_BROKER=redis. Any other value of such a variable may be a host.
CHOICE = re.compile(r"(?i)(.*_)?broker=(redis|valkey|rabbitmq|amqp|sqs|(in.?)?memory)")
#: Unlike a list of hosts, a postal address has both a capital letter and a space between words.
POSTAL_ADDRESS = re.compile(r"(?i:.*addr\w*)=(?=.*[A-Z]).*\w \w.*")
#: The name of a server's host with one qualifier, such as SEARCH_HOST_PRIMARY.
QUALIFIED_HOST = re.compile(r"(?i).+_host(name)?_[a-z0-9]+")
#: The end of a name such as EMAIL_HOST_USER, whose value is not an address although the name has the word host.
OTHER_SUBJECT = re.compile(r"(?i).*_(user|username|login|password|email)")


def is_local(address: str) -> bool:
    """Return whether an address, with or without a login and a port, is the machine's own."""
    return bool(LOCAL.fullmatch(address))


def is_real(address: str) -> bool:
    """Return whether an address could lead out of a lab."""
    host = address.rpartition("@")[2]
    return bool(host) and not host.startswith("/") and not is_local(address) and host.partition(":")[0] not in PLACEHOLDERS


def names_host(name: str) -> bool:
    """Return whether a variable's name says that its value is a host, whatever the server is for."""
    # Exclude allow lists such as Django's ALLOWED_HOSTS, which name no server to connect to.
    return bool(ADDRESS_NAME.fullmatch(re.sub(r"_?\d+$", "", name))) and not KNOWN_SETTING.fullmatch(name)


def has_real_address(name: str, value: str) -> bool:
    """Return whether a variable has the address of another machine. A bare host name counts only if the variable's name says so."""
    if ORDINARY_VALUE.fullmatch(value) or NUMBER.fullmatch(value) or KNOWN_SETTING.fullmatch(name):
        return False
    value = re.sub(r"(?<![\w.:/@])[\dA-Fa-f.:]+/\d+", _unless_network, value)
    patterns = [*ADDRESSES, *PLAIN_ADDRESSES]
    if not KEEPS_IPV4.fullmatch(name):
        patterns.append(IPV4)
    found = [match["at"] for pattern in patterns for match in pattern.finditer(value)]
    if _is_ipv6(value):
        found.append(value)
    found += _hosts_by_name(name, value)
    return any(map(is_real, found))


def _hosts_by_name(name: str, value: str) -> list[str]:
    """Return the hosts in a value, in any notation, if the variable's name says that it holds hosts."""
    if "://" in value or value.startswith("mailto:") or PATH.fullmatch(value) or OTHER_SUBJECT.fullmatch(name):
        return []
    if MAIL_NAME.match(name) and re.search(r"(?:^|[\s<,])[\w.+-]+@", value):
        return []
    items = re.findall(r"""[^\s,;"'\[\]()]+""", value)
    # A login may precede the host, and a path, an instance or a query may follow it.
    hosts = [re.split(r"[/\\?]", item.rpartition("@")[2].lstrip("/\\"))[0] for item in items]
    line = f"{name}={value}"
    says_host = names_host(name) or (QUALIFIED_HOST.fullmatch(name) and not SECRET_NAME.search(name))
    if says_host and not CHOICE.fullmatch(line) and not POSTAL_ADDRESS.fullmatch(line):
        # Celery replaces %h in a worker's name with the worker's own host.
        return [host for host in hosts if not re.fullmatch(r"%\w|\W*", host)]
    if says_host or HOST_WORD.search(name) or URL_NAME.fullmatch(name):
        return [host for host in hosts if re.search(rf"(^|\.){_DOMAIN}(:\d+)?$", host)]
    return []


def _unless_network(found: re.Match[str]) -> str:
    """Return the address in a text such as 192.0.2.7/0, or '' for a network, which only admits connections."""
    with suppress(ValueError):
        if ipaddress.ip_network(found[0]).num_addresses > 1:
            return ""
    return found[0].partition("/")[0]


def _is_ipv6(value: str) -> bool:
    with suppress(ValueError):
        return bool(ipaddress.IPv6Address(value))
    return False


def stand_in(address: str) -> str:
    """Return a URL or a host for PLACEHOLDER. It takes only the scheme and the port from the address."""
    found = re.match(r"[\w+]+://", address)
    scheme = found[0] if found else ""
    # For a list of URLs, only the first is used.
    rest = re.split(r"[,\s][\w+]+://", address.removeprefix(scheme))[0]
    port = None
    with suppress(ValueError):
        parts = urlsplit(f"//{rest}")
        # Skip the port if a password contains a slash, because digits before the slash would look like a port.
        if rest.count("@") == parts.netloc.count("@"):
            port = parts.port
    # Keep a login, because clients such as Sentry's reject a URL without it.
    login = "lab@" if "@" in rest else ""
    server = f"{PLACEHOLDER}:{port}" if port else PLACEHOLDER
    # Use the path /0, which is valid as a database name, a database number and a project number.
    path = "/0" if scheme and "/" in rest else ""
    # Keep a final slash, which Django requires in settings such as MEDIA_URL.
    if scheme and rest.endswith("/"):
        path = "/"
    return f"{scheme}{login}{server}{path}"
