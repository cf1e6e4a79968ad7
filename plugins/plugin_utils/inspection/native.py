"""The system packages that an application needs: those of common Python packages, and those in its Dockerfile."""

from __future__ import annotations

import re
from collections.abc import Collection

from ...module_utils.builds.requirements_file import project_name

COMPILER = ("gcc", "libc6-dev", "python3-dev")
#: The Debian packages for the build, and those for run time. Where a library's name differs between releases, a tool stands for it.
DEBIAN_PACKAGES: dict[str, tuple[tuple[str, ...], tuple[str, ...]]] = {
    "mysqlclient": ((*COMPILER, "libmariadb-dev", "pkg-config"), ("libmariadb3",)),
    "psycopg": ((), ("libpq5",)),
    "psycopg-c": ((*COMPILER, "libpq-dev"), ("libpq5",)),
    "psycopg2": ((*COMPILER, "libpq-dev"), ("libpq5",)),
    "python-ldap": ((*COMPILER, "libldap-dev", "libsasl2-dev"), ("ldap-utils",)),
    "python-magic": ((), ("file",)),
    "uwsgi": (COMPILER, ()),
}
#: A pin of a PostgreSQL driver that must be compiled, with its marker and hashes.
COMPILED_DRIVER = re.compile(r"(?im)^(?P<name>psycopg2|psycopg(?=[-_]c|\[c\]))(?P<c>[-_]c|\[c\])?(?P<version>==[\w.]+)(?:.*\\\n)*.*")
INSTALL = re.compile(r"(?:(?<![\w/])|(?<=bin/))(apt|apk|yum|dnf|microdnf)(?:-get)?\s(?:[^;&|\n]*?\s)?(?:install|add)\s([^;&|>\n]*)")
OPTION_WITH_VALUE = re.compile(r"(?<!\S)(-[otX]|--(option|target-release|virtual|repository))\s+\S+")


def installed_by(dockerfile: str) -> dict[str, list[str]]:
    """Return the packages that a Dockerfile installs, by package manager. A variable is returned as it is written."""
    text = re.sub(r"\\[ \t]*\n", " ", re.sub(r"(?m)^[ \t]*#.*\n", "", dockerfile))
    found: dict[str, list[str]] = {}
    for manager, arguments in INSTALL.findall(text):
        words = (re.split("[=/]", word.strip("\"'"))[0] for word in OPTION_WITH_VALUE.sub("", arguments.partition(" #")[0]).split())
        if names := [word for word in words if re.fullmatch(r"[a-z0-9$][\w.+${}-]+", word)]:
            found[manager] = list(dict.fromkeys((*found.get(manager, ()), *names)))
    return found


def names_in(requirements: str) -> set[str]:
    """Return the normalised names of the packages in the text of a requirements file."""
    requirements = re.sub(r"(?im)^psycopg\[[\w, ]*?\b(c|binary)\b", r"psycopg-\1", requirements)
    return {project_name(name) for name in re.findall(r"(?m)^\w[\w.-]*", requirements)}


def with_binary_drivers(requirements: str) -> str:
    """Replace the PostgreSQL drivers with their wheels, so that Django also loads on a controller that cannot compile them."""

    def replace(pin: re.Match[str]) -> str:
        return f"{pin['name']}{'[binary]' if pin['c'] == '[c]' else '-binary'}{pin['version']}"

    return COMPILED_DRIVER.sub(replace, requirements)


def debian_packages(names: Collection[str], *, compiles: bool = False) -> dict[str, list[str]]:
    """Return the inventory's settings for the Debian packages that these Python packages need. `compiles` adds a compiler."""
    needed = [packages for name, packages in DEBIAN_PACKAGES.items() if name in names and f"{name}-binary" not in names]
    needed += [((*COMPILER, "g++"), ())] * compiles
    settings = {
        "celery_app_build_packages": sorted({package for build, _ in needed for package in build}),
        "celery_app_packages": sorted({package for _, run in needed for package in run}),
    }
    return {variable: packages for variable, packages in settings.items() if packages}
