"""What our modules need of Redis and Sentinel: a connection, with TLS and a login, and the files that they own.

The role `redis` also installs this file for its scripts on the host, so it imports only the standard library and `safe_paths`.
"""

from __future__ import annotations

import fcntl
import glob
import os
import pwd
import re
import socket
import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or not __package__:
    import safe_paths
else:
    from . import safe_paths

#: The argument that every module takes: a server of this host, or how to log in to servers of other hosts.
SERVER = {
    "type": "dict",
    "required": True,
    "options": {
        "address": {"type": "str", "required": True},
        "port": {"type": "int", "required": True},
        "service": {"type": "str", "required": True},
        # The one that the service runs as.
        "user": {"type": "str", "required": True},
        # Passwords of the user `default`. A server that was not told of the first one yet still wants the second one.
        "passwords": {"type": "list", "elements": "str", "no_log": True, "required": True},
        # Keys: ca, certificate, key. Without them connections are not encrypted.
        "tls": {"type": "dict", "default": {}},
    },
}
#: The `maxmemory` with which the disk guard makes Redis refuse new data.
PAUSED_MAXMEMORY = "1"
#: The directory, in the data directory, for copies of append-only files that were repaired.
DAMAGED = "celery-platform-damaged"
#: The name of the connections that `connect` opens, which tells them from other clients of the user `default`.
CLIENT_NAME = "celery-platform"
#: OpenSSL's X509_V_FLAG_NO_CHECK_TIME, for which the module ssl has no name.
NO_CHECK_TIME = 0x200000


class RedisError(Exception):
    """What the server answered in place of a result."""


class StillLoading(TimeoutError):
    """The server responds, but has not finished loading its data."""


@contextmanager
def locked(folder: str) -> Iterator[None]:
    """Lock a folder; first wait for the module that has: it goes on when the run that started it is killed."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def check_listener(port: int, user: str) -> None:
    """Make sure that a port of this host is held by the service's user, or by who runs this: a password is not for any other.

    Raises:
        PermissionError: if another user listens there.
    """
    allowed = {os.getuid(), *(entry.pw_uid for entry in pwd.getpwall() if entry.pw_name == user)}
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        # Columns (proc_pid_net_tcp(5)): local address and port in the second, state in the fourth, 0A for one that listens; the
        # owner's uid in the eighth.
        for line in Path(table).read_text().splitlines()[1:] if os.path.exists(table) else ():
            columns = line.split()
            if columns[3] == "0A" and int(columns[1].rpartition(":")[2], 16) == port and int(columns[7]) not in allowed:
                raise PermissionError(f"port {port} is in use by a process with UID {columns[7]}, not by the user {user}")


class Client:
    """A connection. Replies are int, str, None, or lists of them; with `raw`, what keys hold is bytes."""

    def __init__(self, address: str, port: int, server: dict[str, Any], timeout: float = 3) -> None:
        """Connect and log in, as `default` unless the server has a `login`. An absolute path as the address is a UNIX socket.

        With `accept_expired`, the issuer and the name of the server's certificate are verified, but not its dates. With `local_user`,
        or with `user` at the server's own `address`, the port must belong to that user of this host, and the name is not verified.

        Raises:
            OSError: if nobody answers, or not as TLS wants it; without TLS, also if who answers on this host is not Redis' user.
            RedisError: if no password is accepted.
        """
        if address.startswith("/"):
            connection = socket.socket(socket.AF_UNIX)
            connection.settimeout(timeout)
            try:
                connection.connect(address)
            except OSError:
                connection.close()
                raise
        else:
            connection = socket.create_connection((address, port), timeout)
        self.encrypted = bool(server["tls"])
        if files := server["tls"]:
            context = ssl.create_default_context(cafile=files["ca"])
            # Python 3.13 would refuse CAs that Redis accepts, and accept a CA file without its root.
            context.verify_flags &= ~(ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN)
            if server.get("accept_expired"):
                context.verify_flags |= NO_CHECK_TIME
            # A certificate needs only the names that clients use, which need not include the address that the role uses.
            if user := server.get("local_user") or (server.get("user") if address == server.get("address") else None):
                check_listener(port, user)
                context.check_hostname = False
            if files.get("system"):
                context.load_default_certs()
            if files["certificate"]:
                context.load_cert_chain(files["certificate"], files["key"])
            connection = context.wrap_socket(connection, server_hostname=address)
        elif "user" in server and connection.family != socket.AF_UNIX and connection.getpeername()[0] == connection.getsockname()[0]:
            check_listener(port, server["user"])
        self.raw = False
        self._connection = connection
        self._replies = connection.makefile("rb")
        for number, password in enumerate(server["passwords"], 1):
            try:
                self("AUTH", server.get("login", "default"), password)
                self.password = password
                return
            except RedisError:
                if number == len(server["passwords"]):
                    raise

    def __call__(self, *words: str | int | bytes) -> Any:
        """Send a command and return its reply."""
        self._send(words)
        return self._reply()

    def pipeline(self, commands: Iterable[Sequence[str | int | bytes]]) -> list[Any]:
        """Send several commands without waiting, and return their replies. Raises the first error, after all replies are read."""
        sent, replies = list(commands), []
        self._send(*sent)
        for _ in sent:
            try:
                replies.append(self._reply())
            except RedisError as error:
                replies.append(error)
        if errors := [reply for reply in replies if isinstance(reply, RedisError)]:
            raise errors[0]
        return replies

    def _send(self, *commands: Sequence[str | int | bytes]) -> None:
        pieces = []
        for words in commands:
            sent = [word if isinstance(word, bytes) else str(word).encode() for word in words]
            pieces += [b"*%d\r\n" % len(sent), *(b"$%d\r\n%s\r\n" % (len(word), word) for word in sent)]
        self._connection.sendall(b"".join(pieces))

    def _reply(self) -> Any:
        line = self._replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the connection was closed")
        kind, rest = line[:1], line[1:-2]
        if kind == b"-":
            raise RedisError(rest.decode(errors="replace"))
        if kind == b"+":
            return rest.decode()
        if kind == b":":
            return int(rest)
        if kind == b"$":
            if rest == b"-1":
                return None
            content = self._replies.read(int(rest) + 2)[:-2]
            return content if self.raw else content.decode(errors="replace")
        if kind == b"*":
            return None if rest == b"-1" else [self._reply() for _ in range(int(rest))]
        raise ConnectionError("the server is not Redis, or it requires TLS")

    def pairs(self, *words: str | int) -> dict[str, str]:
        """Return a reply of names and values as a dict."""
        reply = self(*words)
        return dict(zip(reply[::2], reply[1::2], strict=True))

    def info(self, section: str) -> dict[str, str]:
        """Return a section of INFO."""
        return dict(line.split(":", 1) for line in self("INFO", section).splitlines() if ":" in line)

    def certificate(self) -> bytes | None:
        """Return the certificate that the server shows, in DER format."""
        return self._connection.getpeercert(binary_form=True) if isinstance(self._connection, ssl.SSLSocket) else None

    def role(self) -> str:
        """Return `master` or `slave`."""
        return str(self("ROLE")[0])


def speaks_tls(server: dict[str, Any]) -> bool | None:
    """Tell whether a server of this host wants TLS, whatever its files say; None if it does not answer."""
    try:
        connection = socket.create_connection((server["address"], server["port"]), 3)
    except OSError:
        return None
    with connection:
        try:
            connection.sendall(b"PING\r\n")
            return connection.recv(1) not in (b"+", b"-")
        except TimeoutError:
            return None
        except ConnectionError:
            return True


def connect(server: dict[str, Any], seconds: float = 0, timeout: float = 3) -> Client:
    """Return a connection to a server of this host once it has loaded its data.

    A server that still runs as it did before TLS was switched on is reached as well.

    Args:
        server: as SERVER has it.
        seconds: how long to wait for it.
        timeout: seconds that a reply may take.

    Raises:
        OSError: if none answers in time, or at once if its certificate is of no CA that this host trusts.
        RedisError: if it refuses the login.
    """

    def ready() -> Client | None:
        try:
            client = Client(server["address"], server["port"], server, timeout)
        except ssl.SSLCertVerificationError:
            raise
        except OSError:
            if not server["tls"]:
                raise
            client = Client(server["address"], server["port"], server | {"tls": {}}, timeout)
        with suppress(RedisError):
            client("CLIENT", "SETNAME", CLIENT_NAME)
        return None if client.info("persistence").get("loading") == "1" else client

    end = time.monotonic() + seconds
    while True:
        try:
            if client := ready():
                return client
        except (OSError, RedisError) as error:
            if time.monotonic() >= end or "WRONGPASS" in str(error) or isinstance(error, ssl.SSLCertVerificationError):
                raise
        if time.monotonic() >= end:
            raise StillLoading("the server is still loading its data")
        time.sleep(0.2)


def wait_for(what: str, condition: Callable[[], Any], seconds: float) -> Any:
    """Return the first true value of a condition; raise TimeoutError, naming it, if none comes in time."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        try:
            if value := condition():
                return value
        except (OSError, RedisError):
            pass
        time.sleep(0.2)
    raise TimeoutError(f"timed out after {seconds:.0f} s waiting for {what}")


def endpoint(text: str) -> tuple[str, int]:
    """Return address and port of `address:port`, where an IPv6 address stands in brackets."""
    address, _, port = text.rpartition(":")
    return address.strip("[]"), int(port)


def joined(address: str, port: str) -> str:
    """Return `address:port` as the filter `endpoint` writes it (plugins/plugin_utils/syntax/addresses.py)."""
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def monitored_servers(sentinel: Client, master_name: str) -> dict[str, dict[str, str]]:
    """Return a Sentinel's view of the master, its replicas and the other Sentinels, by `address:port`. Raises OSError or RedisError."""
    master, replicas, peers = (sentinel("SENTINEL", kind, master_name) for kind in ("MASTER", "REPLICAS", "SENTINELS"))
    servers = [dict(zip(reply[::2], reply[1::2], strict=True)) for reply in (master, *replicas, *peers)]
    return {joined(server["ip"], server["port"]): server for server in servers}


def strangers(sentinel: Client, master_name: str, known: list[str]) -> dict[str, bool]:
    """Return the Redis and Sentinels that a Sentinel knows besides these, as `address:port`, and whether it finds them down."""
    servers = monitored_servers(sentinel, master_name)
    return {address: "s_down" in server["flags"].split(",") for address, server in servers.items() if address not in known}


#: How Redis reads a line of redis.conf (sdssplitargs in its sds.c): words between blanks, of plain text, or in quotes to their end.
QUOTED = re.compile(r""""((?:[^"\\]|\\.)*)"(?=\s|$)|'((?:[^'\\]|\\'|\\(?!'))*)'(?=\s|$)""")
WORD = re.compile(rf"(?:{QUOTED.pattern}|[^\"'\s])+")
ESCAPED = re.compile(r"\\(?:x([0-9a-fA-F]{2})|(.))")
ESCAPES = {"n": "\n", "r": "\r", "t": "\t", "b": "\b", "a": "\a"}
UNITS = {"": 1, "k": 1000, "kb": 1024, "m": 1000**2, "mb": 1024**2, "g": 1000**3, "gb": 1024**3}


def words_of(line: str) -> list[str]:
    """Return the words of a line of redis.conf.

    Raises:
        ValueError: if Redis would refuse its quotes.
    """
    if WORD.sub("", line).strip():
        raise ValueError("unbalanced quotes in a line of redis.conf")
    return [QUOTED.sub(_unquoted, word[0]) for word in WORD.finditer(line)]


def _unquoted(quoted: re.Match[str]) -> str:
    if quoted[2] is not None:
        return quoted[2].replace("\\'", "'")
    return ESCAPED.sub(lambda found: chr(int(found[1], 16)) if found[1] else ESCAPES.get(found[2], found[2]), quoted[1])


def plain(value: str) -> str:
    """Return a setting's value as CONFIG GET prints it: sizes in bytes."""
    size = re.fullmatch(r"(\d+)([kmg]b?)?", value.lower())
    return str(int(size[1]) * UNITS[size[2] or ""]) if size else value


def configuration(*paths: str, lenient: bool = False) -> list[tuple[str, list[str], str]]:
    """Return the name, arguments and text of each directive in the files that exist, with their `include` directives expanded.

    `lenient` is for generated files that may have been edited: it skips malformed lines and does not expand includes.

    Raises:
        OSError: if a file cannot be read.
        ValueError: if a line has unbalanced quotes, or includes form a loop.
    """
    found: list[tuple[str, list[str], str]] = []

    def read(path: str, parents: tuple[str, ...]) -> None:
        if path in parents:
            raise ValueError(f"{path} includes itself")
        for line in map(str.strip, safe_paths.read_text(path, errors="surrogateescape").split("\n")):
            if line and not line.startswith("#") and not (lenient and WORD.sub("", line).strip()):
                name, *arguments = words_of(line)
                if name.lower() == "include" and arguments and not lenient:
                    # Redis changes its working directory as soon as it reads `dir`.
                    pattern = os.path.join(settings_of(found).get("dir", "/"), arguments[0])
                    with safe_paths.acting_as_author(path):
                        for included in sorted(glob.glob(pattern)) if glob.has_magic(pattern) else [pattern]:
                            read(included, (*parents, path))
                else:
                    found.append((name.lower(), arguments, line))

    for path in filter(os.path.exists, paths):
        read(path, ())
    return found


def settings_of(directives: list[tuple[str, list[str], str]]) -> dict[str, str]:
    """Return the last value of each directive."""
    return {name: " ".join(arguments) for name, arguments, _ in directives}


def aof_manifest(settings: dict[str, str]) -> Path:
    """Return the path of the manifest that lists a server's append-only files."""
    name = settings.get("appendfilename", "appendonly.aof")
    return Path(settings.get("dir", "/"), settings.get("appenddirname", "appendonlydir"), f"{name}.manifest")


def incremental_files(manifest: Path) -> list[Path]:
    """Return the incremental append-only files, oldest first; Redis appends to the last. Raises OSError or ValueError if unreadable."""
    lines = [words_of(line) for line in safe_paths.read_text(manifest).splitlines() if not line.startswith("#")]
    entries = [dict(zip(words[::2], words[1::2], strict=True)) for words in lines]
    return [manifest.parent / entry["file"] for entry in entries if entry.get("type") == "i"]


def write_file(path: str, content: str, owner: tuple[int, int], check: bool = False) -> bool:
    """Replace a file atomically and durably, with mode 0640 and this uid and gid; return whether it differed.

    Raises:
        OSError: if it cannot be written.
    """
    data = content.encode(errors="surrogateescape")
    if os.path.isfile(path) and not os.path.islink(path) and safe_paths.read_bytes(path) == data:
        status = os.stat(path)
        if (status.st_uid, status.st_gid, status.st_mode & 0o7777) == (*owner, 0o640):
            return False
    if check:
        return True
    # The directory belongs to Redis, which could plant a link there to make root write elsewhere.
    partial = Path(f"{path}.new")
    with safe_paths.create_file(partial) as file:
        file.write(data)
        file.flush()
        os.fchown(file.fileno(), *owner)
        os.fchmod(file.fileno(), 0o640)
        os.fsync(file.fileno())
    safe_paths.rename(partial, path)
    safe_paths.sync_directory(partial.parent)
    return True
