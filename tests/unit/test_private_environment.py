"""Secrets among a module's arguments are masked in its result."""

import threading
from dataclasses import asdict
from unittest import mock

import pytest
from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.testing import patch_module_args
from ansible_collections.celery_platform.stack.plugins.module_utils.host.private_environment import without_secrets
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.packing import PackedRelease
from ansible_collections.celery_platform.stack.plugins.modules import celery_build
from ansible_collections.celery_platform.stack.plugins.plugin_utils.application import release
from ansible_collections.celery_platform.stack.plugins.plugin_utils.direct.connection import Connection
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.fleet import Call


def test_secret_that_contains_another_is_masked_whole():
    result = {"msg": "Refused tok3n-of-robot", "warnings": ["Refused tok3n"], "rc": 1}

    assert without_secrets(result, {"tok3n", "tok3n-of-robot"}) == {"msg": "Refused ********", "warnings": ["Refused ********"], "rc": 1}


def test_direct_path_masks_the_secrets_that_a_module_lists(monkeypatch):
    monkeypatch.setattr(Connection, "_receive", lambda _: None)
    connection = Connection(mock.Mock(), threading.Semaphore())
    running = connection.submit(Call("_move_tasks", {}, is_module=True))

    connection._dispatch(0, {"result": {"msg": "Refused tok3n", "_ansible_new_secrets": ["tok3n"]}})

    assert running.result(0) == {"msg": "Refused ********"}


def test_packing_error_shows_no_login_or_token(monkeypatch, tmp_path):
    repository = "https://robot:passw0rd@git.example/shop.git"
    monkeypatch.setattr(release, "pack_release", mock.Mock(side_effect=release.PackingError(f"{repository} refused tok3n")))
    paths = dict.fromkeys(release.PATHS, str(tmp_path))

    result = release.pack(paths | {"repository": repository, "environment": {"GIT_TOKEN": "tok3n"}})

    assert result == {"failed": True, "msg": "******** refused ********"}


def test_packing_warning_shows_no_token(monkeypatch, tmp_path):
    def pack_release(_request, warn, **_):
        warn("Retried with tok3n")
        raise release.PackingError("Refused")

    monkeypatch.setattr(release, "pack_release", pack_release)

    result = release.pack(dict.fromkeys(release.PATHS, str(tmp_path)) | {"environment": {"GIT_TOKEN": "tok3n"}})

    assert result["warnings"] == ["Retried with ********"]


def test_short_value_of_a_build_variable_leaves_the_release_intact(monkeypatch, tmp_path):
    packed = PackedRelease("1a2b", "c0ffee1", "/home/build/1a2b.tar", ["lib @ https://tok3n@git.example/lib"], {}, ["libpq-dev"])
    monkeypatch.setattr(release, "pack_release", mock.Mock(return_value=packed))
    paths = dict.fromkeys(release.PATHS, str(tmp_path))

    result = release.pack(paths | {"environment": {"USE_AUTH": 1, "SECRET_KEY": "build", "API_KEY": "dev", "GIT_TOKEN": "tok3n"}})

    assert result == {"changed": False, **asdict(packed), "unpinned": ["lib @ https://********@git.example/lib"]}


def test_warnings_and_error_of_a_build_show_no_token(monkeypatch, capsys, tmp_path):
    def build(*_, warn, **__):
        warn("Retried with tok3n")
        yield "Installed with tok3n"
        raise celery_build.BuildError("Refused tok3n")

    warnings = []
    monkeypatch.setattr(celery_build, "build", build)
    monkeypatch.setattr(AnsibleModule, "warn", lambda _, warning: warnings.append(warning))
    paths = {name: str(tmp_path / name) for name in ("path", "archive", "link")}

    with patch_module_args(paths | {"environment": {"INDEX_TOKEN": "tok3n"}, "_ansible_no_log": True}), pytest.raises(SystemExit):
        celery_build.main()

    output = capsys.readouterr().out
    assert warnings == ["Retried with ********", "Installed with ********"]
    assert "Refused ********" in output
    assert "tok3n" not in output
