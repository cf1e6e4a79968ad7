"""Decide whether a revision needs the application's deploy commands."""

from __future__ import annotations

import re
from collections.abc import Collection

from ..host.drop_ins import PLATFORM
from ..host.pending_files import DISK, Files
from .deployed_revision import PREFIX, Revision

#: A line of platform.conf that gives the application the path of one of its own credentials or configuration files.
OWN_FILE = re.compile(r'(?m)^(?:Environment="?\w+_FILE=(?:%d|/run/secrets)/|# Configuration file: )([\w.-]+)')


def application_inputs(directory: str, files: Files = DISK) -> list[object]:
    """Return the variables and files that a revision passes to the application itself, such as the address of its database.

    The runtime package's settings and secrets are omitted: a new queue or broker password needs no migration.
    """
    revision = Revision(directory, files)
    variables = {name: value for name, value in revision.variables().items() if not name.lstrip("_").startswith(PREFIX)}
    # A container reads its secret variables from the credential `environment`.
    own_files = {name: revision.text(f"credentials/{name}") for name in ("environment", *OWN_FILE.findall(revision.text(PLATFORM)))}
    return [variables, revision.text("secret.env"), own_files]


def reason_to_run(wanted: Collection[str], done: Collection[str], current: str, following: str, files: Files = DISK) -> str:
    """Return why the commands must run although the release is the same; '' if they need not.

    Args:
        wanted: The digests of the inventory's commands.
        done: The digests of the commands of the last deploy.
        current: The directory of the current revision.
        following: The directory of the next revision.
        files: The view in which the next revision is complete.
    """
    if not set(wanted) <= set(done):
        return "a command is new or has changed"
    if wanted and application_inputs(current) != application_inputs(following, files):
        return "the application's environment or files have changed"
    return ""
