"""Logins in addresses of repositories and package indexes, handed to git and pip by ways that no other user of the machine can read.

Both make an argument of an address, and all users can read the arguments of processes (/proc).
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import unquote

#: Scheme, login, host and path of a repository; what follows is its version (@v1) or its name (#egg=kit).
REPOSITORY = re.compile(r"(?<=git\+)(https?://)([^/\s]*)@([^/\s]+)([^\s@#]*)")
#: Scheme, login and host of a package index. (The file that pip reads can name no address of IPv6.)
INDEX = re.compile(r"(?<!\+)\b(https?://)([^/\s]*)@(?![^/\s]*@)([^/\s:\[]+)")


def variables_of_git(text: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables by which git knows the logins of the repositories (`git+https://…`) in a text.

    Args:
        text: An address, or requirements.
        environment: What git's environment has besides.
    """
    found = REPOSITORY.findall(text)
    variables, settings = dict[str, str](), list[tuple[str, str]]()
    for number, (_, login, _, _) in enumerate(found):
        user, _, password = login.partition(":")
        variables[f"GIT_LOGIN_{number}"] = f"username={unquote(user)}\npassword={unquote(password)}"
    # First by host, for what belongs to a repository (submodules); then its own, which wins. An empty helper forgets those before it.
    for is_whole in (False, True):
        for number, (scheme, _, host, path) in enumerate(found):
            helper = f"credential.{scheme}{host}{path if is_whole else ''}.helper"
            settings += [(helper, ""), (helper, f"!printenv GIT_LOGIN_{number} #")]
    first = int(environment.get("GIT_CONFIG_COUNT") or 0)
    for number, (name, value) in enumerate(settings, first):
        variables |= {f"GIT_CONFIG_KEY_{number}": name, f"GIT_CONFIG_VALUE_{number}": value}
    return variables | {"GIT_CONFIG_COUNT": str(first + len(settings))}


def without_repository_logins(text: str) -> str:
    """Return a text without the logins that `variables_of_git` finds in it."""
    return REPOSITORY.sub(r"\1\3\4", text)


class Netrc:
    """Logins by host, in a file that pip reads (netrc). It holds one for each host."""

    def __init__(self) -> None:
        self.logins: dict[str, str] = {}
        #: Hosts with a second login, which stays in its address.
        self.twice: set[str] = set()

    def take(self, text: str) -> str:
        """Return a text without the logins of package indexes in it, which are kept here."""

        def taken(address: re.Match[str]) -> str:
            scheme, login, host = address.groups()
            if self.logins.setdefault(host, login) == login:
                return f"{scheme}{host}"
            self.twice.add(host)
            return address[0]

        return INDEX.sub(taken, text)

    def write(self, path: Path, before: str) -> None:
        """Write the file, for its owner alone; `before` is what another one holds, which pip does not read then."""
        path.touch(0o600)
        lines = [before]
        for host, login in self.logins.items():
            user, _, password = (json.dumps(unquote(part), ensure_ascii=False) for part in login.partition(":"))
            lines.append(f"machine {host} login {user} password {password}")
        path.write_text("\n".join(lines) + "\n")
