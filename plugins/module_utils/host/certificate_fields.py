"""Reads fields of X.509 certificates without the cryptography package, which a new host lacks."""

from __future__ import annotations

import base64
import hashlib
import re
from pathlib import Path

#: Positions in a certificate, after its optional version (RFC 5280, 4.1).
ISSUER = 2
SUBJECT = 4
PUBLIC_KEY = 5
VERSION_TAG = 0xA0


def certificates_in(path: str | Path) -> str:
    """Return the PEM certificates of a file, without the key or the text in any encoding that it may also hold. Raises OSError."""
    blocks = re.findall(rb"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]*-----END CERTIFICATE-----", Path(path).read_bytes())
    return "".join(f"{block.decode()}\n" for block in blocks)


def first_block(text: str, label: str) -> bytes:
    """Return the content of the first PEM block with a label; empty if there is none, or it is damaged."""
    found = re.search(rf"-----BEGIN {label}-----(.*?)-----END", text, re.DOTALL)
    try:
        return base64.b64decode(found[1]) if found else b""
    except ValueError:
        return b""


def elements(der: bytes) -> list[tuple[int, bytes]]:
    """Return tag and content of consecutive DER elements. Raises IndexError if they are cut off."""
    found = []
    while der:
        start, length = 2, der[1]
        if length & 0x80:
            start += length & 0x7F
            length = int.from_bytes(der[2:start], "big")
        found.append((der[0], der[start : start + length]))
        der = der[start + length :]
    return found


def field_of(text: str, position: int) -> bytes:
    """Return a field of the first certificate in a text, in DER; empty if there is none."""
    try:
        signed = elements(elements(first_block(text, "CERTIFICATE"))[0][1])[0][1]
        return [content for tag, content in elements(signed) if tag != VERSION_TAG][position]
    except IndexError:
        return b""


def key_ids(bundle: str) -> list[str]:
    """Return the SHA-256 digest of the public key of each certificate in a PEM bundle."""
    keys = [field_of(text, PUBLIC_KEY) for text in re.split(r"(?=-----BEGIN CERTIFICATE-----)", bundle)]
    return [hashlib.sha256(key).hexdigest() for key in keys if key]
