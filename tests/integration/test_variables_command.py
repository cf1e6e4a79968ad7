"""`celery-stack variables` and `vault` on a lab's inventory."""

import base64
import json
import re
import shutil
import subprocess
import sys

import pytest
import yaml
from ansible.parsing.vault import VaultLib, VaultSecret

from support import REPOSITORY
from support.build_site import write
from support.terminal import typed

COMMAND = [sys.executable, str(REPOSITORY / "scripts/celery_stack.py")]
FILES = {
    "shop/hosts.yml": "lab: {hosts: {one: }}\ncelery_worker: {hosts: {one: }}\n",
    "shop/group_vars/all/main.yml": "celery_app_name: shop\ncelery_app_cache_url_variables: [REDIS_URL]\n",
    "shop/group_vars/all/vault.yml": "vault_other: kept\n",
    "right": "first password",
    "wrong": "second password",
    ".env": "API_KEY=hunter2\nREGION=eu\nDATABASE_URL=postgres://shop:hunter2@db.invalid/shop\nDB_HOST=db.invalid\n",
}


@pytest.fixture
def stack(tmp_path):
    write(tmp_path, FILES)

    def run(words, status=0, stdin=None):
        source = {"stdin": subprocess.DEVNULL} if stdin is None else {"input": stdin}
        done = subprocess.run([*COMMAND, "-i", "shop", *words.split()], cwd=tmp_path, text=True, capture_output=True, **source)
        assert done.returncode == status, done.stdout + done.stderr
        assert words.startswith("vault view") or "hunter2" not in done.stdout + done.stderr
        return done.stdout + done.stderr

    return run


@pytest.mark.slow
def test_encrypted_vault_is_changed_only_with_its_password(stack, tmp_path):
    stack("vault encrypt --vault-id live@right")
    before = {file: file.read_text() for file in tmp_path.rglob("*.yml")}
    stack("variables set REDIS_URL REGION=eu --vault-id live@wrong", 2, "hunter2")
    assert {file: file.read_text() for file in before} == before

    prompts = {"Vault password: ": FILES["right"], "REDIS_URL: ": "hunter2"}
    status, shown = typed([*COMMAND, "-i", str(tmp_path / "shop"), "variables", "set", "REDIS_URL", "--ask-vault-pass"], prompts)

    assert (status, "hunter2" in shown) == (0, False), shown
    assert (tmp_path / "shop/group_vars/all/vault.yml").read_text().startswith("$ANSIBLE_VAULT;1.2;AES256;live")
    assert stack("vault view --vault-id live@right").split() == ["vault_other:", "kept", "vault_env_redis_url:", '"hunter2"']
    assert stack("variables --vault-id live@right") == "REDIS_URL=(secret)\n"


def test_unquoted_number_is_not_reported_as_a_secret(stack, tmp_path):
    write(tmp_path, {"shop/group_vars/all/more.yml": "celery_app_environment: {SAMPLE_RATE: 0.1}\n"})

    assert "SAMPLE_RATE=(not a string: put the value in quotes)" in stack("variables list")


def test_lab_imports_database_addresses_only_after_a_confirmation(stack, tmp_path):
    assert "DATABASE_URL, DB_HOST. Set one with" in stack("variables import .env")
    assert not any("db.invalid" in file.read_text() for file in tmp_path.rglob("*.yml"))

    stack("variables import --with-servers -", stdin=FILES[".env"])
    stack("variables unset API_KEY REDIS_URL")

    assert json.loads(stack("variables --json")) == {"DATABASE_URL": "(secret)", "DB_HOST": "(in the vault)", "REGION": "eu"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "message"),
    [("set API_KEY=hunter2", "looks like a secret"), ("set API_KEY", "empty"), ("set HOME=/", "sets HOME"), ("unset TYPO", "not list")],
)
def test_invalid_variables_command_is_refused(stack, words, message):
    assert message in stack(f"variables {words}", 2)


@pytest.mark.slow
def test_unencrypted_secret_is_reported_until_the_advice_is_followed(stack):
    assert "API_KEY: set in the vault, not encrypted" in stack("variables set API_KEY", stdin="hunter2")
    advice = stack("variables set API_KEY", stdin="hunter2").partition("is not encrypted. Before you commit it, run: celery-stack -i shop")[
        2
    ]

    stack(f"{advice} --vault-id right")

    assert stack("variables set API_KEY --vault-id right", stdin="hunter2") == "Nothing was changed.\n"


@pytest.mark.slow
def test_ansible_reads_a_secret_that_was_encrypted_inline(stack, tmp_path):
    inline = VaultLib().encrypt("old", VaultSecret(FILES["right"].encode())).decode()
    write(tmp_path, {"shop/hosts.yml": FILES["shop/hosts.yml"] + f"all: {{vars: {{other: !vault {json.dumps(inline)}}}}}\n"})
    write(tmp_path, {"shop/group_vars/README": "See the wiki."})

    assert "API_KEY: set, encrypted" in stack("variables set API_KEY --vault-id right", stdin="hunter2 {{ 7 * 7 }}")

    assert not any("hunter2" in file.read_text() for file in tmp_path.rglob("*.yml"))
    # Ansible masks the values of a vault in its output.
    message = "msg={{ celery_app_secret_environment.API_KEY | b64encode }}"
    debug = ["adhoc", "-i", "shop", "one", "--vault-id", "right", "-m", "debug", "-a", message]
    shown = subprocess.check_output([sys.executable, "-m", "ansible", *debug], cwd=tmp_path, text=True, stdin=subprocess.DEVNULL)
    assert base64.b64encode(b"hunter2 {{ 7 * 7 }}").decode() in shown


def test_new_vault_never_hides_a_variable_file(stack, tmp_path):
    folder = tmp_path / "shop/group_vars/all"
    (folder / "main.yml").rename(folder.with_suffix(".yml"))
    shutil.rmtree(folder)

    stack("variables set REGION=eu")

    assert "Move the file to shop/group_vars/all/main.yml" in stack("variables set API_KEY", 2, "hunter2")
    assert not folder.exists()


def test_import_leaves_only_harmless_values_in_the_inventory(stack, tmp_path):
    secrets = {
        "SMTP_LOGIN": "shop:Winter-2026!",
        "FTP_CREDS": "upload/Tr0ub4dor&3",
        "WORDS": "apple river",
        "SENHA": "c4f3-com-l31t3",
    }
    private = {"BUCKET": "shop-uploads", "SITE": "https://shop.example.org/"}
    harmless = {"DEBUG": "false", "PORT": "8000", "TZ": "Europe/Paris"}

    stack(
        "variables import --with-servers -", stdin="".join(f'{name}="{value}"\n' for name, value in (secrets | private | harmless).items())
    )

    listed = json.loads(stack("variables --json"))
    assert listed.items() >= (dict.fromkeys(secrets, "(secret)") | dict.fromkeys(private, "(in the vault)") | harmless).items()
    stack("variables set BUCKET=public")
    assert "shop-uploads" not in (tmp_path / "shop/group_vars/all/vault.yml").read_text()


@pytest.mark.slow
def test_git_ignores_a_new_vault_until_it_is_encrypted(stack, tmp_path):
    (tmp_path / "shop/group_vars/all/vault.yml").unlink()
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)

    def added():
        subprocess.run(["git", "add", "shop"], cwd=tmp_path, check=True)
        return sorted(subprocess.check_output(["git", "ls-files"], cwd=tmp_path / "shop/group_vars/all", text=True).split())

    stack("variables import .env")
    assert added() == ["main.yml"]
    stack("vault encrypt --vault-id live@right")
    assert added() == ["main.yml", "vault.yml"]


def test_lab_with_imported_secrets_runs_beat_only_on_request(stack, tmp_path):
    hosts = tmp_path / "shop/hosts.yml"
    hosts.write_text(FILES["shop/hosts.yml"] + "all:\n  children:\n    celery_beat:\n      hosts:\n        one:\n    redis:\n")

    assert "uncomment celery_beat in shop/hosts.yml" in stack("variables import .env")
    assert yaml.safe_load(hosts.read_text())["all"] == {"children": {"redis": None}}
    hosts.write_text(re.sub(r"# (?!With)", "", hosts.read_text()))
    stack("variables import .env")
    assert yaml.safe_load(hosts.read_text())["all"]["children"]["celery_beat"] == {"hosts": {"one": None}}


def test_import_keeps_the_variables_of_the_labs_database(stack, tmp_path):
    settings = 'lab_postgresql_password: "{{ vault_other }}"\ncelery_app_environment: {PRIMARY: 127.0.0.1, REGION: us}\n'
    settings += 'celery_app_secret_environment: {PRIMARY_KEY: "{{ vault_other }}"}\ncelery_app_name: shop\n'
    write(tmp_path, {"shop/group_vars/all/main.yml": settings})

    assert "PRIMARY, PRIMARY_KEY. Set one with" in stack("variables import -", stdin="PRIMARY=db.invalid\nPRIMARY_KEY=hunter2\nREGION=eu")

    assert json.loads(stack("variables --json")) == {"PRIMARY": "127.0.0.1", "PRIMARY_KEY": "(secret)", "REGION": "eu"}
