"""Filters for containers: how images are built and run, what Compose reads (compose-spec.io), and what their first command reads."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterable, Mapping
from typing import Any

import yaml

from .sizes import native_size


def build_command(engine: str, context: str, tag: str, arguments: Mapping[str, str], secrets: Iterable[str]) -> list[str]:
    """Return the command that builds an image.

    Args:
        engine: podman or docker.
        context: folder with the Containerfile.
        tag: name of the image.
        arguments: values of the Containerfile's ARG lines.
        secrets: names of files in the context that the build reads and the image does not keep.
    """
    # The same input gives the same image, as far as the engine can leave times out.
    options = ["--timestamp=0"] if engine == "podman" else []
    options += [f"--build-arg={name}={value}" for name, value in arguments.items()]
    options += [f"--secret=id={name},src={context}/{name}" for name in secrets]
    return [engine, "build", "--quiet", "--network=host", f"--tag={tag}", *options, context]


def portable_pip_options(listed: str) -> dict[str, str]:
    """Return the options in `pip config list` that work in an image, where this machine's folders do not exist."""
    found = re.findall(r"(?m)^([^.\n]+)\.(?:default-)?(index-url|extra-index-url|no-index|proxy|trusted-host|timeout)='(.*)'$", listed)
    # pip refuses a file that has an option twice. As for pip, the environment overrides a command's section, and that overrides [global].
    found.sort(key=lambda option: (option[0] == ":env:", option[0] != "global"))
    options = {name: value for _, name, value in found if "file:" not in value}
    # A private package's name must not be looked up on the public index in place of a local one.
    is_local = {name: value for _, name, value in found}.get("index-url", "").startswith("file:")
    return options | ({"no-index": "true"} if is_local else {})


def volume_options(paths: Iterable[str]) -> list[str]:
    """Return the options of `podman run` that mount each path once, where it is on the host; read-only if it ends with `:ro`."""
    return [f"--volume={path.removesuffix(':ro')}:{path}" for path in dict.fromkeys(paths)]


def with_group_ids(options: Iterable[str], lookups: Iterable[dict[str, Any]]) -> list[str]:
    """Return the options of `podman run` with the IDs of the groups that the module `getent` has found, in place of their names.

    Podman looks up such a name in the image, even if the host's /etc/group is mounted (GetContainerGroups in its pkg/lookup).
    """
    entries = [entry for found in lookups for entry in found.get("ansible_facts", {}).get("getent_group", {}).items()]
    replacements = {f"--group-add={name}": f"--group-add={fields[1]}" for name, fields in entries if fields}
    return [replacements.get(option, option) for option in options]


def compose_yaml(value: Any) -> str:
    """Return a value as YAML in which Compose, which takes a $ for a variable, finds each one as it was."""
    # By way of JSON, since YAML's library knows no types of Ansible's.
    plain = json.loads(json.dumps(value))
    text: str = yaml.safe_dump(plain, width=10_000, allow_unicode=True, sort_keys=False, default_flow_style=isinstance(value, list))
    return text.strip().replace("$", "$$")


def compose_limits(worker: dict[str, Any]) -> dict[str, str]:
    """Return the limits of a worker's container: a `memory_max` that is no share of the host's, and `cpu_quota` in processors."""
    limits = {}
    if not str(worker.get("memory_max") or "infinity").endswith(("%", "infinity")):
        limits["memory"] = native_size(worker["memory_max"], "systemd")
    if worker.get("cpu_quota"):
        limits["cpus"] = str(float(worker["cpu_quota"].rstrip("%")) / 100)
    return limits


def compose_settings(settings: Mapping[str, Any]) -> dict[str, str]:
    """Return settings of the runtime package, by name, as variables of the environment."""
    return {
        f"CELERY_PLATFORM_{name.upper()}": value if isinstance(value, str) else json.dumps(value)
        for name, value in settings.items()
        if value is not None
    }


def shell_exports(variables: Mapping[str, str]) -> str:
    """Return variables as lines by which a shell sets them for what it starts."""
    return "".join(f"export {name}={shlex.quote(str(value))}\n" for name, value in variables.items())
