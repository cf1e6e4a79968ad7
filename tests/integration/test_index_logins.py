"""Logins with special characters reach the index unchanged, and no part of them is reported."""

import json

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import lock_file
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_errors import HostError

from support.build_site import UV, borrow_pip, offline_site, write
from support.private_server import serve

USER = "robot@shop.invalid"
TOKEN = "12Front/ !\"#$%&'()*+,:;<=>?@[\\]^`{|}~/Rear="


@pytest.fixture
def site(tmp_path, monkeypatch):
    borrow_pip(monkeypatch)
    site = offline_site(tmp_path, monkeypatch)
    for name in ("PIP_NO_INDEX", "PIP_FIND_LINKS"):
        monkeypatch.delenv(name)
    monkeypatch.setenv("PIP_RETRIES", "0")
    return site


@pytest.mark.parametrize("uv", [UV, pytest.param("", marks=pytest.mark.slow)], ids=["uv", "pip"])
def test_variables_in_a_pipfile_may_contain_any_character(site, monkeypatch, uv):
    monkeypatch.setenv("index_user", USER)
    monkeypatch.setenv("TOKEN", TOKEN)
    with serve(site.folder, {"/": f"{USER}:{TOKEN}"}) as server:
        source = {"url": f"http://$index_user:${{TOKEN}}@127.0.0.1:{server.server_port}/simple"}
        write(site.source, {"Pipfile.lock": json.dumps({"_meta": {"sources": [source]}, "default": {}})})
        (index,) = lock_file.requirements(site.source / "Pipfile.lock", site.source)

        assert site.build(f"{index.text}\nqueue==5.5\n", uv=uv) == []
    assert (site.version("queue"), server.shown) == ("5.5", set())


def test_unencoded_login_in_the_build_environment_works_and_is_not_reported(site):
    login = f"{USER}:Front/Rear="
    with serve(site.folder, {"/": login}) as server:
        environment = {"PIP_INDEX_URL": f"http://{login}@127.0.0.1:{server.server_port}/simple"}
        assert site.build("queue==5.5\n", uv=UV, environment=environment) == []

        server.logins = {"/": "robot:rotated"}
        with pytest.raises(HostError, match="rejected the credentials") as error:
            site.build("queue==5.7\n", environment=environment)
    assert not [part for part in ("robot", "Front", "Rear") if part in str(error.value)]


def test_quiet_pip_does_not_hide_a_rejected_login(site):
    with serve(site.folder, {}) as public, serve(site.folder, {"/": "robot:right"}) as private:
        indexes = {"PIP_INDEX_URL": public.url("/simple"), "PIP_EXTRA_INDEX_URL": private.url("/simple").replace("right", "expired")}
        with pytest.raises(HostError, match="rejected the credentials"):
            site.build("queue==5.5\n", environment=indexes | {"PIP_QUIET": "2"})
