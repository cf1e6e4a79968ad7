"""Tests of `make secrets`: the action plugin `generate_secrets`, with vault files that ansible-vault itself made."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.action import generate_secrets

from celery_platform.settings import Settings
from support import REPOSITORY
from support.targets import only_in_test_all
from support.terminal import typed

BIN = Path(sys.executable).parent
EXAMPLE = "---\n# Names of secrets.\nvault_one:\nvault_two: # the second\nvault_webhook: https://hooks.example.org/services\n"
VALUE = "nX7cY2pK9mQ4wL8vD3fG6hJ1"
PRESENT = "---\n# Mine.\nvault_one: kept-as-it-is # really\n"


@pytest.fixture
def inventory(tmp_path: Path) -> Path:
    folder = tmp_path / "inventory"
    (folder / "group_vars/all").mkdir(parents=True)
    (folder / "group_vars/all/vault.yml.example").write_text(EXAMPLE)
    for name in ("first", "second"):
        (tmp_path / name).write_text(f"password of {name}\n")
    return folder


def vault(inventory: Path) -> Path:
    return inventory / "group_vars/all/vault.yml"


def ansible_vault(*arguments: str | Path, folder: Path) -> str:
    return subprocess.run([BIN / "ansible-vault", *arguments], cwd=folder, check=True, capture_output=True, text=True).stdout


def command(inventory: Path, *options: str) -> list[str | Path]:
    """Return the command of `make secrets`, without make, which would hide its exit status."""
    variables = ["CELERY_STACK_MAKE_ORIGIN_OF_INVENTORY=command line", f"CELERY_STACK_MAKE_INVENTORY={inventory}"]
    return ["env", *variables, BIN / "python", REPOSITORY / "scripts/celery_stack.py", "make", "secrets", *options]


def make_secrets(inventory: Path, *options: str, **environment: str) -> tuple[int, str]:
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}
    inherited |= {"ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg"), "ANSIBLE_NOCOLOR": "1", "COLUMNS": "500"}
    completed = subprocess.run(
        command(inventory, *options),
        env=inherited | environment,
        cwd=REPOSITORY,
        capture_output=True,
        text=True,
        timeout=600,
        stdin=subprocess.DEVNULL,
    )
    return completed.returncode, " ".join((completed.stdout + completed.stderr).split())


@only_in_test_all
def test_generated_encryption_keys_are_a_list_with_one_valid_key(inventory: Path) -> None:
    (inventory / "group_vars/all/vault.yml.example").write_text("vault_shop_encryption_keys:\n")
    code, output = make_secrets(inventory)

    assert code == 0, output
    (key,) = yaml.safe_load(vault(inventory).read_text())["vault_shop_encryption_keys"]
    assert (
        len(
            Settings(
                application="shop:app", broker_url="memory://", encryption="on", encryption_keys=key
            ).encryption_keys.get_secret_value()
        )
        == 44
    )


def test_advised_vault_command_names_the_file_from_the_users_directory(inventory: Path) -> None:
    done = subprocess.run(command(inventory), cwd=inventory.parent, capture_output=True, text=True, stdin=subprocess.DEVNULL)

    assert "vault encrypt inventory/group_vars/all/vault.yml" in done.stdout, done.stdout + done.stderr


def test_new_vault_has_the_examples_names_random_values_and_a_private_mode(inventory: Path) -> None:
    code, output = make_secrets(inventory)

    text = vault(inventory).read_text()
    values = yaml.safe_load(text)
    assert code == 0, output
    assert len(values["vault_one"]) == len(values["vault_two"]) == 40
    assert values["vault_one"] != values["vault_two"]
    assert text == EXAMPLE.replace("one:", f"one: {values['vault_one']}").replace("two:", f"two: {values['vault_two']}")
    assert vault(inventory).stat().st_mode & 0o777 == 0o600
    assert "plain text" in output
    assert values["vault_one"] not in output

    # Encrypt the vault as the README describes. Later runs add new names to the encrypted file.
    ansible_vault("encrypt", "--vault-password-file", "first", vault(inventory), folder=inventory.parent)
    before = vault(inventory).read_bytes()
    assert make_secrets(inventory, "--vault-password-file", str(inventory.parent / "first"))[0] == 0
    assert vault(inventory).read_bytes() == before


@pytest.mark.parametrize(
    ("encrypted_with", "given", "header"),
    [
        ("first", ["--vault-password-file", "{}/first"], "$ANSIBLE_VAULT;1.1;AES256"),
        ("prod@first", ["--vault-id", "prod@{}/first"], "$ANSIBLE_VAULT;1.2;AES256;prod"),
        ("prod@first", ["--vault-password-file", "{}/first"], "$ANSIBLE_VAULT;1.2;AES256;prod"),
        ("prod@first", ["--vault-id", "dev@{}/second", "--vault-id", "prod@{}/first"], "$ANSIBLE_VAULT;1.2;AES256;prod"),
    ],
)
@only_in_test_all
def test_an_encrypted_file_stays_encrypted_with_its_vault_id(inventory: Path, encrypted_with: str, given: list[str], header: str) -> None:
    vault(inventory).write_text(PRESENT)
    vault(inventory).chmod(0o640)
    ansible_vault("encrypt", "--vault-id", encrypted_with, vault(inventory), folder=inventory.parent)
    vault(inventory).chmod(0o640)

    code, output = make_secrets(inventory, *(word.format(inventory.parent) for word in given))

    assert code == 0, output
    assert vault(inventory).read_text().splitlines()[0] == header
    assert vault(inventory).stat().st_mode & 0o777 == 0o640
    text = ansible_vault("view", "--vault-id", encrypted_with, vault(inventory), folder=inventory.parent)
    assert text.startswith(PRESENT + "vault_two: ")
    # A variable that has a value in the example keeps that value.
    assert text.endswith('\nvault_webhook: "https://hooks.example.org/services"\n')
    assert set(yaml.safe_load(text)) == {"vault_one", "vault_two", "vault_webhook"}
    assert "vault_two" in output
    assert yaml.safe_load(text)["vault_two"] not in output


@pytest.mark.parametrize(
    ("encrypted_with", "given", "told"),
    [
        (
            "prod@first",
            [],
            "is encrypted with the vault ID prod. Pass its password with --ask-vault-pass or --vault-id prod@FILE",
        ),
        ("first", [], "is encrypted. Pass its password with --ask-vault-pass or --vault-password-file FILE"),
        ("prod@first", ["--vault-password-file", "{}/second"], "None of the given vault passwords decrypts"),
    ],
)
@only_in_test_all
def test_encrypted_vault_is_unchanged_without_its_password(inventory: Path, encrypted_with: str, given: list[str], told: str) -> None:
    vault(inventory).write_text(PRESENT)
    ansible_vault("encrypt", "--vault-id", encrypted_with, vault(inventory), folder=inventory.parent)
    before = vault(inventory).read_bytes()

    code, output = make_secrets(inventory, *(word.format(inventory.parent) for word in given))

    assert code != 0
    assert told in output
    assert vault(inventory).read_bytes() == before


@only_in_test_all
def test_vault_password_can_be_entered_at_a_prompt(inventory: Path) -> None:
    vault(inventory).write_text(PRESENT)
    ansible_vault("encrypt", "--vault-password-file", "first", vault(inventory), folder=inventory.parent)

    code, output = typed(command(inventory, "--ask-vault-pass"), {"Vault password: ": "password of first"})

    assert code == 0, output
    assert vault(inventory).read_text().startswith("$ANSIBLE_VAULT;1.1;AES256\n")
    assert "vault_two" in ansible_vault("view", "--vault-password-file", "first", vault(inventory), folder=inventory.parent)


@only_in_test_all
def test_a_new_file_is_encrypted_if_a_password_is_given(inventory: Path) -> None:
    first, second = inventory.parent / "first", inventory.parent / "second"
    assert make_secrets(inventory, "--check", "--vault-id", f"prod@{first}")[0] == 0
    assert not vault(inventory).exists()

    code, output = make_secrets(inventory, "--vault-id", f"prod@{first}", "--vault-id", f"dev@{second}")
    assert code != 0
    assert "ANSIBLE_VAULT_ENCRYPT_IDENTITY" in output
    assert not vault(inventory).exists()

    identity = {"ANSIBLE_VAULT_ENCRYPT_IDENTITY": "dev"}
    code, output = make_secrets(inventory, "--vault-id", f"prod@{first}", "--vault-id", f"dev@{second}", **identity)
    assert code == 0, output
    assert vault(inventory).read_text().startswith("$ANSIBLE_VAULT;1.2;AES256;dev\n")
    assert vault(inventory).stat().st_mode & 0o777 == 0o600
    assert "vault_one" in ansible_vault("view", "--vault-id", "dev@second", vault(inventory), folder=inventory.parent)


@only_in_test_all
def test_inline_encrypted_values_and_variables_in_other_files_are_kept(inventory: Path) -> None:
    inline = ansible_vault("encrypt_string", "--vault-id", "prod@first", "--name", "vault_one", "x", folder=inventory.parent)
    vault(inventory).write_text(inline)
    (inventory / "group_vars/redis.yml").write_text("vault_two: set elsewhere\nvault_webhook: here, too\n")
    assert make_secrets(inventory)[0] == 0
    assert vault(inventory).read_text() == inline

    (inventory / "group_vars/redis.yml").unlink()
    assert make_secrets(inventory)[0] == 0
    assert vault(inventory).read_text().startswith(inline.rstrip("\n") + "\nvault_two: ")


@pytest.mark.parametrize(
    ("text", "kept"),
    [
        ("", ""),
        ("# no newline", "# no newline\n"),
        ("vault_one: |\n  vault_two:\n", "vault_one: |\n  vault_two:\n"),
        ("a: {b: c}\n\n", "a: {b: c}\n\n"),
    ],
)
def test_existing_lines_are_kept(text: str, kept: str) -> None:
    result = generate_secrets.rewritten(text, {"vault_two": VALUE})

    assert result.startswith(f"{kept}vault_two: ")
    assert len(result) == len(kept) + len(f"vault_two: {VALUE}\n")


def test_empty_variable_is_filled_in_place() -> None:
    text = "vault_one:\nvault_two:   # second\nvault_three: x\n"

    assert generate_secrets.rewritten(text, {"vault_one": VALUE, "vault_two": VALUE}) == (
        f"vault_one: {VALUE}\nvault_two: {VALUE}   # second\nvault_three: x\n"
    )


@pytest.mark.parametrize("value", ["", "https://example.org/a#b", "a: b", "yes", "12", "a\\1 # b", 'quoted "x"', VALUE])
def test_written_value_is_read_back_unchanged(value: str) -> None:
    for text in ("", "vault_one:\n"):
        assert yaml.safe_load(generate_secrets.rewritten(text, {"vault_one": value})) == {"vault_one": value}


@pytest.mark.parametrize("text", ["{vault_one: x}\n", "vault_one: x\n...\n", "--- {vault_one: x}\n"])
def test_secret_is_added_to_other_forms_of_yaml(text: str) -> None:
    assert yaml.safe_load(generate_secrets.rewritten(text, {"vault_two": VALUE})) == {"vault_one": "x", "vault_two": VALUE}


@pytest.mark.parametrize("names", [["vault_one"], ["vault_two"], ["vault_one", "vault_two"]])
@pytest.mark.parametrize("value", ["&shared x", "!unsafe &shared x", "&shared [x]"])
def test_secret_that_another_variable_shares_through_an_alias_is_refused(value: str, names: list[str]) -> None:
    with pytest.raises(ValueError, match=f"shares {names[0]} through a YAML anchor"):
        generate_secrets.rewritten(f"vault_one: {value}\nvault_two: *shared\n", {name: f"new-{name}" for name in names})


@pytest.mark.parametrize(
    "text",
    [
        "shared: &all {vault_one: &one x, vault_two: *one}\n<<: *all\n",
        "<<: {vault_one: &one x, vault_two: *one}\n",
        "vault_one: [&key x]\nvault_two: [*key]\n",
        "vault_one: !unsafe # A note.\n  &one x\nvault_two: *one\n",
    ],
)
def test_secret_that_is_shared_in_part_or_through_a_merge_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="shares vault_one through a YAML anchor"):
        generate_secrets.rewritten(text, {"vault_one": VALUE, "vault_two": "other"})


def test_secret_with_an_unused_anchor_is_replaced() -> None:
    assert yaml.safe_load(generate_secrets.rewritten("vault_one: &unused x\n", {"vault_one": VALUE})) == {"vault_one": VALUE}


def test_an_error_in_the_file_does_not_show_its_secrets(inventory: Path) -> None:
    vault(inventory).write_text("vault_one: 'kept-as-it-is\n")
    code, output = make_secrets(inventory)

    assert code != 0
    assert "is not valid YAML" in output
    assert "kept-as-it-is" not in output


@pytest.mark.parametrize("call", ["fsync", "replace"])
@pytest.mark.needs("clone")
def test_kill_during_a_write_leaves_the_old_file(tmp_path: Path, call: str) -> None:
    path = tmp_path / "vault.yml"
    path.write_text("old")
    code = f"""
import os, signal, sys
from pathlib import Path
from ansible_collections.celery_platform.stack.plugins.action import generate_secrets
os.{call} = lambda *arguments: os.kill(os.getpid(), signal.SIGKILL)
generate_secrets.replace(Path(sys.argv[1]), b"new")
"""
    environment = os.environ | {"PYTHONPATH": str(REPOSITORY / "collections")}
    assert subprocess.run([sys.executable, "-c", code, path], env=environment).returncode == -signal.SIGKILL

    assert path.read_text() == "old"
    # Both Ansible and Git ignore the leftover temporary file.
    (left,) = set(tmp_path.iterdir()) - {path}
    assert left.name.startswith(".vault.yml.")
    ignored = REPOSITORY / "inventories/shop/group_vars/all" / left.name
    assert subprocess.run(["git", "check-ignore", "--quiet", ignored], cwd=REPOSITORY).returncode == 0


def test_symlinked_vault_stays_a_symlink(tmp_path: Path) -> None:
    (tmp_path / "real").write_text("old")
    (tmp_path / "vault.yml").symlink_to("real")
    generate_secrets.replace(tmp_path / "vault.yml", b"new")

    assert (tmp_path / "vault.yml").is_symlink()
    assert (tmp_path / "real").read_text() == "new"


IN_USE = """---
# Names of secrets.
vault_one: old-one # the first
vault_keys:
  - key-1
  - key-0
# About the next.
vault_two: !unsafe '{{ old'
vault_database: of-the-application
"""


def test_rotation_keeps_the_old_secrets_beside_the_new_secrets() -> None:
    present = generate_secrets.read(IN_USE)
    values = generate_secrets.begun(present, ["old-one", "{{ old"], ["key-1", "key-0"], ["*"])
    text = generate_secrets.rewritten(IN_USE, values)
    both = generate_secrets.read(text)
    assert '!unsafe "{{ old"' in text
    assert both["site_previous_secrets"] == {both["vault_one"]: "old-one", both["vault_two"]: "{{ old", both["vault_keys"][2]: "key-1"}
    assert both["vault_keys"][:2] == ["key-1", "key-0"]
    assert len({both["vault_one"], both["vault_two"], "old-one", "{{ old"}) == 4
    assert text.splitlines()[:6] == [
        "---",
        "# Names of secrets.",
        f"vault_one: {both['vault_one']} # the first",
        f"vault_keys: [key-1, key-0, {both['vault_keys'][2]}]",
        "# About the next.",
        f"vault_two: {both['vault_two']}",
    ]

    text = generate_secrets.rewritten(text, generate_secrets.ended(both), ["site_previous_secrets"])
    assert yaml.safe_load(text) == {name: value for name, value in both.items() if name != "site_previous_secrets"} | {
        "vault_keys": [both["vault_keys"][2], "key-1", "key-0"]
    }
    assert text.splitlines()[-1] == "vault_database: of-the-application"


@pytest.mark.parametrize("password", ["".join(map(chr, range(0x20, 0x7F))), "Schlüssel 🔑\n", "12"])
def test_password_with_special_characters_is_rotated(password: str) -> None:
    text = yaml.safe_dump({"vault_one": password})
    both = yaml.safe_load(generate_secrets.rewritten(text, generate_secrets.begun(yaml.safe_load(text), [password], [], ["*"])))
    assert both["site_previous_secrets"] == {both["vault_one"]: password}


def test_only_secrets_that_services_use_are_rotated() -> None:
    present = generate_secrets.read(IN_USE)
    assert set(generate_secrets.begun(present, ["old-one", "{{ old"], [], ["vault_one"])) == {"vault_one", "site_previous_secrets"}
    assert generate_secrets.begun(present, [], [], ["*"]) == {}


def test_inline_encrypted_value_is_not_rewritten_as_plain_text() -> None:
    with pytest.raises(ValueError, match="encrypts vault_one inline"):
        generate_secrets.rewritten("vault_one: !vault |\n  $ANSIBLE_VAULT;1.1;AES256\n  6162\n", {"vault_one": "new"})
