"""`celery-stack variables` and `vault` on a lab's inventory."""

import json
import shutil
import subprocess
import sys

import pytest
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


def test_unquoted_number_is_not_called_a_secret(stack, tmp_path):
    write(tmp_path, {"shop/group_vars/all/more.yml": "celery_app_environment: {SAMPLE_RATE: 0.1}\n"})

    assert "SAMPLE_RATE=(not a string: put the value in quotes)" in stack("variables list")


def test_lab_imports_database_addresses_only_after_a_confirmation(stack, tmp_path):
    assert "DATABASE_URL, DB_HOST. To confirm" in stack("variables import .env")
    assert not any("db.invalid" in file.read_text() for file in tmp_path.rglob("*.yml"))

    stack("variables import --with-servers -", stdin=FILES[".env"])
    stack("variables unset API_KEY REDIS_URL")

    assert json.loads(stack("variables --json")) == {"DATABASE_URL": "(secret)", "DB_HOST": "db.invalid", "REGION": "eu"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "message"),
    [("set API_KEY=hunter2", "looks like a secret"), ("set API_KEY", "empty"), ("set HOME=/", "sets HOME"), ("unset TYPO", "not list")],
)
def test_mistake_is_refused(stack, words, message):
    assert message in stack(f"variables {words}", 2)


def test_unencrypted_secret_is_reported_until_the_advice_is_followed(stack):
    assert "API_KEY: set in the vault, not encrypted" in stack("variables set API_KEY", stdin="hunter2")
    advice = stack("variables set API_KEY", stdin="hunter2").partition("is not encrypted. Before you commit it, run: celery-stack -i shop")[
        2
    ]

    stack(f"{advice} --vault-id right")

    assert stack("variables set API_KEY --vault-id right", stdin="hunter2") == "Nothing was changed.\n"


def test_ansible_reads_a_secret_that_was_encrypted_inline(stack, tmp_path):
    inline = VaultLib().encrypt("old", VaultSecret(FILES["right"].encode())).decode()
    write(tmp_path, {"shop/hosts.yml": FILES["shop/hosts.yml"] + f"all: {{vars: {{other: !vault {json.dumps(inline)}}}}}\n"})
    write(tmp_path, {"shop/group_vars/README": "See the wiki."})

    assert "API_KEY: set, encrypted" in stack("variables set API_KEY --vault-id right", stdin="hunter2 {{ 7 * 7 }}")

    assert not any("hunter2" in file.read_text() for file in tmp_path.rglob("*.yml"))
    debug = ["adhoc", "-i", "shop", "one", "--vault-id", "right", "-m", "debug", "-a", "msg={{ celery_app_secret_environment | to_json }}"]
    shown = subprocess.check_output([sys.executable, "-m", "ansible", *debug], cwd=tmp_path, text=True, stdin=subprocess.DEVNULL)
    assert "hunter2 {{ 7 * 7 }}" in shown


def test_new_vault_never_hides_a_variable_file(stack, tmp_path):
    folder = tmp_path / "shop/group_vars/all"
    (folder / "main.yml").rename(folder.with_suffix(".yml"))
    shutil.rmtree(folder)

    stack("variables set REGION=eu")

    assert "Move the file to shop/group_vars/all/main.yml" in stack("variables set API_KEY", 2, "hunter2")
    assert not folder.exists()
