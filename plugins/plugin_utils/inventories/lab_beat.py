"""Turns off the beat of a lab that imports secrets, with which its periodic tasks could reach real services."""

from __future__ import annotations

import re
import textwrap

REASON = "# With imported secrets, periodic tasks could reach real services. To run beat all the same, uncomment this group.\n"
REMARK = "This lab starts no beat, because its periodic tasks could use the imported secrets. To run it, uncomment celery_beat in {}."
GROUP = re.compile(r"^( *)celery_beat:.*\n(?:\1 .*\n)*", re.MULTILINE)
COMMENTED_GROUP = re.compile(rf"^( *){re.escape(REASON)}((?:\1# .*\n)*)", re.MULTILINE)


def turned_off(hosts: str) -> str:
    """Return a hosts file with the group celery_beat as a comment, unless the operator has already uncommented it."""
    if REASON in hosts:
        return hosts

    def commented(group: re.Match[str]) -> str:
        indentation = group[1]
        return indentation + REASON + textwrap.indent(textwrap.dedent(group[0]), f"{indentation}# ")

    return GROUP.sub(commented, hosts)


def turned_on(hosts: str) -> str:
    """Undo `turned_off`."""
    return COMMENTED_GROUP.sub(lambda group: re.sub(r"(?m)^( *)# ", r"\1", group[2]), hosts)
