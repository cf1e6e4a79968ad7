"""An unsupported version of an optional dependency is refused only by the feature that needs it."""

from __future__ import annotations

import tomllib

import pytest
from celery import Celery

from celery_platform._bootstrap import preload
from celery_platform._serialization.keyring import KeyRing
from celery_platform.exceptions import BadSettings
from support import REPOSITORY


@pytest.fixture(autouse=True)
def _old_versions(tmp_path, monkeypatch):
    extras = tomllib.loads((REPOSITORY / "runtime/pyproject.toml").read_text())["project"]["optional-dependencies"]
    needs = "".join(f"Requires-Dist: {need} ; extra == '{extra}'\n" for extra in extras for need in extras[extra])
    for name, version, more in (("celery_platform", "1", needs), ("celery_redbeat", "2.3.3", ""), ("cryptography", "3.3", "")):
        (tmp_path / f"{name}-{version}.dist-info").mkdir()
        (tmp_path / f"{name}-{version}.dist-info/METADATA").write_text(f"Name: {name}\nVersion: {version}\n{more}")
    monkeypatch.syspath_prepend(tmp_path)


def test_old_redbeat_is_refused_only_as_the_scheduler():
    app = Celery(set_as_current=False)
    preload.check_scheduler(app, "")
    with pytest.raises(BadSettings, match=r"RedBeat requires celery-redbeat.*, but 2\.3\.3 is installed"):
        preload.check_scheduler(app, "redbeat.RedBeatScheduler")


def test_old_cryptography_is_refused_for_encryption():
    with pytest.raises(BadSettings, match=r"Encryption requires cryptography.*, but 3\.3 is installed"):
        KeyRing("A" * 43 + "=")
