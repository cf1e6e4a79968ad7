"""Reads and edits an inventory's YAML files, encrypted or not. An edit leaves the text of all other settings unchanged."""

from __future__ import annotations

import io
import os
import re
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml
from ansible.errors import AnsibleError
from ansible.parsing.vault import VaultLib, is_encrypted, parse_vaulttext_envelope

from ..paths import shown
from . import text_files

TEMPLATE = re.compile(r"\{[{%#]")


class EditError(Exception):
    """A file cannot be edited. The message is for the operator, and contains no value."""


class _Loader(yaml.SafeLoader):
    """Reads tags such as `!vault` as plain values: only names are of interest."""


_Loader.add_multi_constructor("!", lambda loader, tag, node: node.value)


def read(text: str) -> dict[str, Any]:
    """Return the variables of a YAML file, without decrypting any.

    Raises:
        ValueError: if it is not one mapping.
    """
    try:
        found = yaml.load(text, Loader=_Loader) or {}  # noqa: S506
    except yaml.YAMLError as error:
        # The error's own text may quote a secret.
        line = error.problem_mark.line + 1 if isinstance(error, yaml.MarkedYAMLError) and error.problem_mark else "?"
        raise ValueError(f"is not valid YAML (line {line})") from None
    if not isinstance(found, dict):
        raise ValueError("is not a mapping of variables")
    return found


def replace(path: Path, content: bytes) -> None:
    """Replace a file's content at once: a crash leaves the old content or the new. A new file is for its owner only.

    Raises:
        OSError: if it cannot be written.
    """
    path = path.resolve()
    # Ansible reads no hidden file as variables.
    descriptor, name = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    try:
        with os.fdopen(descriptor, "wb") as file:
            if path.exists():
                status = path.stat()
                os.fchown(file.fileno(), status.st_uid, status.st_gid)
                os.fchmod(file.fileno(), status.st_mode & 0o7777)
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        os.replace(name, path)
    except BaseException:
        Path(name).unlink(missing_ok=True)
        raise
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


class _Dumper(yaml.SafeDumper):
    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        super().increase_indent(flow, indentless=False)


def dump(name: str, value: Any) -> str:
    """Return a setting as YAML. Mappings get a line for each key, so that the operator can add more."""
    style = None if isinstance(value, list) and not name.endswith("_commands") else False
    return str(yaml.dump({name: value}, Dumper=_Dumper, default_flow_style=style, sort_keys=False, width=2**30))


def _with_entry(setting: str, key: str, value: Any) -> str:
    """Return the text of a setting that is a mapping, with another value for a key. None removes the key."""
    try:
        # Users of the collection run init before they install the controller's packages.
        from ruamel.yaml import YAML
        from ruamel.yaml.error import YAMLError
        from ruamel.yaml.scalarstring import DoubleQuotedScalarString
    except ImportError:
        raise EditError("Editing the inventory requires ruamel.yaml. Run: pip install ruamel.yaml") from None
    editor, output = YAML(), io.StringIO()
    editor.preserve_quotes, editor.width = True, 2**30
    editor.indent(mapping=len([*re.findall(r"\n( +)[^\s#]", setting), "  "][0]))
    try:
        document = editor.load(setting)
    except YAMLError:
        raise ValueError from None
    (mapping,) = document.values()
    mapping.yaml_set_anchor(mapping.anchor.value, always_dump=True)
    if value is not None:
        # ruamel.yaml writes YAML 1.2, in which `no` is a string. Ansible would read it as false.
        mapping[key] = DoubleQuotedScalarString(value) if isinstance(value, str) and yaml.safe_dump(value) != f"{value}\n...\n" else value
    elif len(mapping) == 1:
        return re.sub(r"(?s)^([^:]+:(?: +&\S+)?).*", r"\1 {}", setting) + "".join(re.findall(r"\n *#.*", setting))
    else:
        # The comment lines above a key are stored with the previous key.
        comment, following = mapping.ca.items.pop(key, [None] * 4)[2], [*mapping][[*mapping].index(key) + 1 :]
        if comment and following and (lines := re.findall(r"\n *# ?(.*)", comment.value)):
            mapping.yaml_set_comment_before_after_key(following[0], before="\n".join(lines), indent=editor.map_indent)
        del mapping[key]
    editor.dump(document, output)
    return output.getvalue()


class VariableFile:
    """A file that is edited in memory until `save`. `secrets` are Ansible's vault secrets. Methods raise EditError and OSError."""

    def __init__(self, path: Path, secrets: Sequence[tuple[str, Any]] = ()) -> None:
        """Read the file. A new file will be encrypted with the first secret, if there is one."""
        self.path, self._library = path, VaultLib(secrets)
        self._content = path.read_bytes() if path.exists() else b"---\n"
        self._encryption = {"vault_id": secrets[0][0], "secret": secrets[0][1]} if secrets and not path.exists() else {}
        try:
            if is_encrypted(self._content):
                label = parse_vaulttext_envelope(self._content)[3]
                self._content, _, secret = self._library.decrypt_and_get_vault_id(self._content)
                self._encryption = {"vault_id": label, "secret": secret}
            self.text = self._saved = text_files.decode(self._content)
            #: The settings, with their templates unevaluated.
            self.values = read(self.text)
        except AnsibleError:
            raise EditError(f"Cannot decrypt {shown(path)}. Give its password with --ask-vault-pass or --vault-password-file.") from None
        except ValueError as error:
            raise EditError(f"{shown(path)} {error}.") from None

    def set(self, name: str, value: Any) -> None:
        """Replace or append a setting. None removes it."""
        if value != self.values.get(name):
            self._splice(name, "" if value is None else dump(name, value), value)

    def set_literal(self, name: str, value: str) -> None:
        """Set a string that Ansible will not evaluate as a template."""
        if value != self.values.get(name):
            quoted = yaml.safe_dump(value, default_style='"', width=2**30)
            self._splice(name, f"{name}: {'!unsafe ' if TEMPLATE.search(value) else ''}{quoted}", value)

    def set_entry(self, name: str, key: str, value: Any) -> None:
        """Set a key of a setting that is a mapping. None removes the key."""
        before = self.values.get(name) or {}
        if not isinstance(before, dict):
            raise self._refusal(name)
        if value != before.get(key):
            after = {one: found for one, found in (before | {key: value}).items() if one != key or value is not None}
            try:
                text = _with_entry(self.text[self._span(name)], key, value) if before else dump(name, after)
            except ValueError:
                raise self._refusal(name) from None
            self._splice(name, text, after)

    def save(self) -> bool:
        """Write the file atomically if it has changed, and return whether it has."""
        if changed := self.text != self._saved:
            content = text_files.encode_like(self._content, self.text)
            self.path.parent.mkdir(parents=True, exist_ok=True)
            replace(self.path, self._library.encrypt(content, **self._encryption) if self._encryption else content)
            self._saved = self.text
        return changed

    def _refusal(self, name: str) -> EditError:
        return EditError(f"{shown(self.path)} defines {name} in a form that only an editor can change, such as a template or an alias.")

    def _span(self, name: str) -> slice:
        """Return the position of a setting, without the comment lines that follow it."""
        *_, (key, value) = (pair for pair in yaml.compose(self.text, Loader=_Loader).value if pair[0].value == name)
        if value.start_mark.index < key.start_mark.index:
            raise self._refusal(name)
        written = self.text[key.start_mark.index : value.end_mark.index]
        return slice(key.start_mark.index, key.start_mark.index + len(re.sub(r"(\n[ \t]*(#.*)?)+$", "", written)))

    def _splice(self, name: str, setting: str, value: Any) -> None:
        if name in self.values:
            span = self._span(name)
            if setting and re.match(r"[^:]+: +!vault", self.text[span]):
                raise EditError(f"{shown(self.path)} encrypts {name} inline. Replace it with `celery-stack vault encrypt_string`.")
            rest = self.text[span.stop :]
            text = self.text[: span.start] + (setting.removesuffix("\n") + rest if setting else rest.partition("\n")[2])
        else:
            text = self.text.removesuffix("\n") + "\n" + setting
        try:
            after = read(text)
        except ValueError:
            raise self._refusal(name) from None
        if after.get(name) != value or after.keys() - {name} != self.values.keys() - {name}:
            raise self._refusal(name)
        self.text, self.values = text, after
