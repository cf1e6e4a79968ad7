"""DOCSTRING."""

from __future__ import annotations

import contextlib
import difflib
import json
import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, get_origin

from celery_platform.exceptions import BadSettings
from celery_platform.settings.model import FIELDS, Settings, describe_invalid, is_secret
from celery_platform.settings.parsing import InvalidValue, parse_value
from celery_platform.settings.values import PREFIX

REQUIRED = ("application", "broker_url")
FILES = ("tls_ca_file", "tls_cert_file", "tls_key_file")


def load_settings() -> Settings:
    """Return the settings of this process.

    Raises:
        BadSettings: if a variable is unknown, does not fit, or is missing; all of them are named at once.
    """
    secrets = _credentials()
    if wrong := _problems(os.environ, secrets, here=True):
        raise BadSettings("\n".join(wrong))
    values = _values(os.environ) | secrets
    return Settings(**values, given=frozenset(values))


def planned_problems(environment: Mapping[str, str], secrets: Mapping[str, str], unknown: Collection[str] = ()) -> list[str]:
    """Return what `load_settings` would say of a service on another host, whose files are not here.

    Args:
        environment: The variables of the service.
        secrets: Its credentials, by name.
        unknown: Settings that are not known yet: neither they nor what depends on them is judged.

    Returns:
        Texts: `<variable> <what is wrong>; allowed: <what is allowed>`, or `<variable> is not set`.
    """
    return _problems(environment, secrets, unknown)


def _problems(
    environment: Mapping[str, str], secrets: Mapping[str, str], unknown: Collection[str] = (), *, here: bool = False
) -> list[str]:
    values = {name: value for name, value in (_values(environment) | dict(secrets)).items() if name not in unknown}
    wrong: list[InvalidValue] = []
    told = _unknown_variables(environment)
    unfit = set(unknown)
    for name, kind in FIELDS.items():
        before = len(wrong)
        if name in values:
            found = parse_value(kind, values[name], (name,), wrong)
            if here and name in FILES and not os.access(found, os.R_OK):
                wrong.append(InvalidValue((name,), values[name], "a file that this service can read"))
        elif name in REQUIRED and name not in unknown:
            unfit.add(name)
            told.append(f"{PREFIX}{name.upper()} is not set")
        if len(wrong) > before:
            unfit.add(name)
            told += map(describe_invalid, wrong[before:])
    # Conflicts are looked for among values that fit; these two stand for those that do not.
    fit = {name: value for name, value in values.items() if name not in unfit}
    settings = Settings(**({"application": "-", "broker_url": "memory://"} | fit))
    return told + [conflict.text for conflict in settings.conflicts() if conflict.inputs.isdisjoint(unfit)]


def _credentials() -> dict[str, str]:
    """Return the secrets in the files that systemd hands over (LoadCredential=), named as the settings are."""
    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    files = {name: Path(folder, name) for name in FIELDS if is_secret(name)} if folder else {}
    return {name: file.read_text().rstrip("\n") for name, file in files.items() if file.exists()}


def _values(environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the settings in an environment by field; lists and mappings are JSON, and left as text where they are not."""
    values: dict[str, Any] = {}
    for name, kind in FIELDS.items():
        text = environment.get(PREFIX + name.upper())
        if text is None or is_secret(name):
            continue
        values[name] = text
        if get_origin(kind) in (list, dict):
            with contextlib.suppress(ValueError):
                values[name] = json.loads(text)
    return values


def _unknown_variables(environment: Mapping[str, str]) -> list[str]:
    known = [name.upper() for name in FIELDS]
    wrong = []
    for variable in sorted(environment):
        name = variable.removeprefix(PREFIX)
        if name == variable:
            continue
        if name not in known:
            close = difflib.get_close_matches(name, known, n=1)
            wrong.append(
                f"{variable} is not a known setting" + (f"; allowed: a known setting, such as {PREFIX}{close[0]}" if close else "")
            )
        elif is_secret(name.lower()):
            wrong.append(f"{variable} is a secret; allowed: the credential {name.lower()} instead of an environment variable")
    return wrong
