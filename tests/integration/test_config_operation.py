"""`celery-stack config` on an inventory whose hosts do not exist."""

import json
import os
import subprocess
import sys

from ansible.parsing.vault import VaultLib, VaultSecret

from support import REPOSITORY

MAIN = "inventory/group_vars/all/main.yml"
SETTINGS = """
redis_requirepass: "{{ vault_redis }}"
redis_port: 7000
redis_users: [{name: shop, password: hunter2-nested}]
celery_app_name: shop
celery_app_source: git+https://ci:hunter2-login@git.example.org/shop?token=hunter2-query
celery_app_environment: {DSN: hunter2-free-text}
celery_app_application: "shop.{{ from_encrypted_file }}:app"
redis_backup_identity: "{{ vault_redis | b64encode }}"
"""


def test_settings_have_their_sources_and_no_secrets(tmp_path):
    (folder := tmp_path / "inventory/group_vars/all").mkdir(parents=True)
    (tmp_path / "inventory/hosts.ini").write_text("[redis]\none\n[celery_worker]\none\n")
    (folder / "main.yml").write_text(SETTINGS)
    vault = "vault_redis: hunter2-vault\nfrom_encrypted_file: hunter2-indirect\ncelery_app_user: hunter2-direct\n"
    (folder / "vault.yml").write_bytes(VaultLib().encrypt(vault, VaultSecret(b"key")))
    (tmp_path / "key").write_text("key")
    command = [sys.executable, REPOSITORY / "scripts/celery_stack.py", "-i", "inventory", "config", "--json", "--vault-password-file=key"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}

    done = subprocess.run(
        [*command, "-e", "redis_appendfsync=always"],
        cwd=tmp_path,
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
    )

    assert (done.returncode, "hunter2" in done.stdout + done.stderr) == (0, False), done.stdout + done.stderr
    settings = json.loads(done.stdout)["one"]
    assert settings["redis_port"] == {"value": 7000, "source": MAIN}
    assert settings["redis_appendfsync"] == {"value": "always", "source": "--extra-vars"}
    assert settings["celery_app_home"] == {"value": "/opt/celery/shop", "source": f"derived from celery_app_name ({MAIN})"}
    assert settings["celery_app_application"]["value"] == settings["redis_backup_identity"]["value"] == "********"
    assert settings["celery_app.etc"] == {"value": "/etc/celery/shop", "source": f"derived from celery_app_name ({MAIN})"}
    assert settings["redis.service"] == {"value": "redis-server.service", "source": "derived from the defaults"}
    assert settings["redis.endpoints"]["value"] == ["one:7000"]
    assert settings["redis.users"]["value"] == "********"
    assert settings["celery_app.tls_ca_file"]["value"] != "********"
    # Only the host knows these.
    assert not {"site.python_suffix", "redis.directory"} & settings.keys()
    assert "rabbitmq_port" not in settings
