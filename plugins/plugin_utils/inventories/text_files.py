"""Inventory files as editors save them: with CRLF line endings, a byte order mark (BOM) or no-break spaces."""

from __future__ import annotations

import codecs
import re
from pathlib import Path

from ansible import constants

from ..paths import shown

#: Unicode spaces that YAML and INI do not treat as white space.
UNUSUAL_SPACE = r"[^\S\x00-\x7f]"
RESAVE = "Save the file as UTF-8 without a BOM"


def decode(content: bytes) -> str:
    """Return a file's text without a BOM and with LF line endings.

    Raises:
        ValueError: if Ansible could not read the file either. The message completes a sentence that starts with the file's name.
    """
    if problem := encoding_problem(content):
        raise ValueError(problem)
    try:
        return content.decode("utf-8-sig").replace("\r\n", "\n").replace("\r", "\n")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"is not UTF-8 (line {line}). {RESAVE}") from None


def encode_like(original: bytes, text: str) -> bytes:
    """Return decoded text with the BOM and the line endings of the original file."""
    ending = re.search(rb"\r\n?|\n", original)
    text = text.replace("\n", ending[0].decode()) if ending else text
    return text.encode("utf-8-sig" if original.startswith(codecs.BOM_UTF8) else "utf-8")


def encoding_problem(content: bytes) -> str:
    """Return why Ansible cannot read a file of any format, and the fix; '' if the encoding is not the cause."""
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return f"is encoded as UTF-16, which Ansible cannot read. {RESAVE}"
    if content.startswith(codecs.BOM_UTF8 + b"$ANSIBLE_VAULT"):
        return f"starts with a byte order mark (BOM), so Ansible does not recognize it as encrypted. {RESAVE}"
    return ""


def is_ini_with_bom(path: Path) -> bool:
    """Return whether an inventory source is an INI file that starts with a BOM."""
    if not path.is_file() or path.suffix in (*constants.YAML_FILENAME_EXTENSIONS, ".toml"):
        return False
    content = path.read_bytes()
    return content.startswith(codecs.BOM_UTF8) and bool(re.search(rb"(?m)^(\xef\xbb\xbf)?\[[^\]\s]+\]", content))


def parsing_hint(path: Path) -> str:
    """Return a sentence about an invisible cause of a parsing error in a file; '' if there is none. It never quotes the file."""
    if not path.is_file():
        return ""
    content = path.read_bytes()
    if problem := encoding_problem(content):
        return f"{shown(path)} {problem}."
    for number, line in enumerate(content.decode("utf-8-sig", errors="replace").split("\n"), 1):
        if found := re.search(rf"(?:^|:|-) *({UNUSUAL_SPACE})", line):
            return f"Line {number} has the character U+{ord(found[1]):04X}, which looks like a space: replace it with a plain one."
    return ""
