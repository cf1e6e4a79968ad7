"""Encrypts new content with the password and the vault ID that an inventory already uses."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from ansible import constants
from ansible.parsing.vault import VaultLib, parse_vaulttext_envelope

UNLOCK_ADVICE = "Give its password with --ask-vault-pass or --vault-password-file."


@dataclass(frozen=True)
class Key:
    """A vault ID and Ansible's secret for it."""

    label: str
    secret: Any

    def encrypt(self, content: bytes) -> bytes:
        """Return the ciphertext, with its header."""
        return bytes(VaultLib().encrypt(content, self.secret, self.label))


def decrypt(ciphertext: bytes, secrets: Sequence[tuple[str, Any]]) -> tuple[bytes, Key]:
    """Return the plaintext, and the key that encrypts it again. Raises AnsibleError if no secret fits."""
    plaintext, _, secret = VaultLib(secrets).decrypt_and_get_vault_id(ciphertext)
    return bytes(plaintext), Key(parse_vaulttext_envelope(ciphertext)[3], secret)


def default_key(secrets: Sequence[tuple[str, Any]]) -> Key | None:
    """Return the key for an inventory's first encrypted file: Ansible's `vault_encrypt_identity`, or else the first secret."""
    identity = constants.config.get_config_value("DEFAULT_VAULT_ENCRYPT_IDENTITY")
    return Key(*min(secrets, key=lambda pair: pair[0] != identity)) if secrets else None
