"""Module `certificate_check`: whether the host's certificates are usable."""

from __future__ import annotations

import grp
import pwd
import socket
import ssl
import stat
import subprocess
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host.tls_handshake import handshake, reason

DAY = 86400  # seconds
#: The extended key usages of TLS.
PURPOSES = SERVER, CLIENT = ("serverAuth", "clientAuth")


def days_until(not_after: str) -> int:
    """Return the whole days until a date as ssl writes it, rounded down."""
    return int((ssl.cert_time_to_seconds(not_after) - time.time()) // DAY)


def readable_by(group: str, path: Path) -> bool:
    """Return whether a process that has only this group beyond `nobody` can read a file. Needs root."""
    test = ["/usr/bin/test", "-r", str(path)]
    return subprocess.run(test, user="nobody", group="nogroup", extra_groups=[group]).returncode == 0  # noqa: S603


def describe(key: Path) -> dict[str, str] | None:
    """Return whose file a key is, and its mode; None if there is none. Who has no name has a number."""
    if not key.is_file():
        return None
    about = key.stat()
    try:
        owner = pwd.getpwuid(about.st_uid).pw_name
    except KeyError:
        owner = str(about.st_uid)
    try:
        group = grp.getgrgid(about.st_gid).gr_name
    except KeyError:
        group = str(about.st_gid)
    return {"owner": owner, "group": group, "mode": f"{stat.S_IMODE(about.st_mode):04o}"}


def check_key(key: Path, group: str | None) -> str:
    """Say what is wrong with who can read the key; '' if nothing is."""
    if key.stat().st_mode & 0o007:
        return f"{key} is accessible to all users of the host"
    if group:
        try:
            grp.getgrnam(group)
        except KeyError:
            return f"the group {group} does not exist on the host"
        if not readable_by(group, key):
            return f"{key} cannot be read by the group {group}"
    return ""


@dataclass
class Verdict:
    """The result of `check`."""

    #: What is wrong, by file: `ca`, `certificate` or `key`.
    problems: dict[str, str] = field(default_factory=dict)
    days_left: int | None = None
    #: The required names and purposes that an otherwise valid certificate does not have.
    lacks: list[str] = field(default_factory=list)


def _contexts(certificate: Path, key: Path, ca: Path, purpose: str) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """Return a server and a client that both present the certificate, and that verify it for one purpose only."""
    server, client = (ssl.create_default_context(kind, cafile=ca) for kind in (ssl.Purpose.CLIENT_AUTH, ssl.Purpose.SERVER_AUTH))
    client.check_hostname = False
    if purpose == CLIENT:
        server.verify_mode, client.verify_mode = ssl.CERT_REQUIRED, ssl.CERT_NONE
    for context in (server, client):
        context.load_cert_chain(certificate, key, password=lambda: "")
    return server, client


def check(certificate: Path, key: Path, ca: Path, names: Sequence[str], group: str | None, purposes: Sequence[str] = PURPOSES) -> Verdict:
    """Verify a certificate for these names and purposes. Without purposes, it must be valid for any one."""
    for name, path in (("ca", ca), ("certificate", certificate), ("key", key)):
        if not path.is_file():
            return Verdict({name: f"{path} does not exist on the host"})
    try:
        ssl.create_default_context(cafile=ca)
    except ssl.SSLError:
        return Verdict({"ca": f"{ca} contains no certificate in PEM format"})
    try:
        contexts = {purpose: _contexts(certificate, key, ca, purpose) for purpose in PURPOSES}
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            return Verdict({"key": f"{key} does not match the certificate {certificate}"})
        return Verdict({"certificate": f"{certificate} and {key} cannot be loaded ({reason(error)})"})

    verdict, errors = Verdict(), {}
    for purpose, (server, client) in contexts.items():
        try:
            verdict.days_left = days_until(handshake(server, client, None)["notAfter"])
        except ssl.SSLError as error:
            errors[purpose] = reason(error)
    if verdict.days_left is None:
        return Verdict({"certificate": f"{certificate} failed verification: {errors[SERVER]}"})

    server, client = contexts[SERVER]
    client.check_hostname = True
    for name in names if SERVER not in errors else ():
        try:
            handshake(server, client, name)
        except ssl.SSLError:
            verdict.lacks.append(name)
    faults = [f"is not valid for {', '.join(verdict.lacks)}"] if verdict.lacks else []
    for purpose in filter(errors.get, purposes):
        verdict.lacks.append(purpose)
        faults.append(f"failed verification: {errors[purpose]} (it lacks {purpose})")
    if faults:
        verdict.problems["certificate"] = f"{certificate} {' and '.join(faults)}"
    if problem := check_key(key, group):
        verdict.problems["key"] = problem
    return verdict


def shows(service: str, certificate: Path, key: Path) -> bool | None:
    """Return whether a service shows just this certificate in a handshake; None if nobody answers there."""
    address, _, port = service.rpartition(":")
    target = (address.strip("[]"), int(port))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # What is asked is which certificate it has, not whether it is a good one.
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        context.load_cert_chain(certificate, key)
        with (
            socket.create_connection(target, timeout=10) as connection,
            context.wrap_socket(connection) as session,
        ):
            theirs = session.getpeercert(binary_form=True)
    except ssl.SSLError:
        return False
    except OSError:
        return None
    first, end, _ = certificate.read_text().partition("-----END CERTIFICATE-----")
    return theirs == ssl.PEM_cert_to_DER_cert(first[first.index("-----BEGIN") :] + end)


def tried(ca: Path, names: list[str], certificate: str, key: str, group: str | None, purposes: Sequence[str]) -> dict[str, Any]:
    """Return the findings for one certificate, by the names of the module's results."""
    file, key_file = Path(certificate), Path(key)
    return asdict(check(file, key_file, ca, names, group, purposes)) | {
        "older_than_ca": file.is_file() and ca.is_file() and file.stat().st_mtime < ca.stat().st_mtime,
        "key_file": describe(key_file),
        "content": file.read_text() if file.is_file() else "",
    }


FILES: dict[str, Any] = {
    "certificate": {"type": "path", "required": True},
    "key": {"type": "path", "required": True, "no_log": False},
    "group": {"type": "str"},
}
ARGUMENTS = FILES | {
    "ca": {"type": "path", "required": True},
    "names": {"type": "list", "elements": "str", "default": []},
    "service": {"type": "str"},
    "purposes": {"type": "list", "elements": "str", "default": list(PURPOSES)},
    "client": {"type": "dict", "options": FILES | {"purposes": {"type": "list", "elements": "str", "default": [CLIENT]}}},
}


def probe(module: AnsibleModule) -> dict[str, Any]:
    """Return the module's result."""
    host = {name: module.params[name] for name in (*FILES, "purposes")}
    ca, service, client = Path(module.params["ca"]), module.params["service"], module.params["client"]
    certificate = Path(host["certificate"])
    try:
        found = tried(ca, module.params["names"], **host) | {
            "shown": shows(service, certificate, Path(host["key"])) if service and certificate.is_file() else None,
            "client": tried(ca, [], **client) if client else None,
        }
    except (OSError, ValueError) as error:
        module.fail_json(msg=str(error))
    return found
