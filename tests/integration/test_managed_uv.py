"""Builds with `celery_app_uv: auto`. They use the real uv and pip, and local indexes."""

from __future__ import annotations

import gzip
import hashlib
import json
import os
import shutil
import ssl
import subprocess
import sys
import threading
from dataclasses import replace
from pathlib import Path

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import release_builder, requirements_file
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_errors import BuildError, HostError
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.managed_uv import ManagedUv, UploadNeeded
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.archive import contents, pack
from ansible_collections.celery_platform.stack.plugins.plugin_utils.controller import controller_uv

from support import REPOSITORY
from support.build_site import BACKEND, UV, Site, borrow_pip, offline_site, project, write
from support.private_server import PrivateServer, serve
from support.strategies import strategy_settings
from support.targets import only_in_test_all, slow_cases

REQUIREMENTS = "queue==5.5\n"


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    borrow_pip(monkeypatch)
    for name in ("PIP_CERT", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)
    return offline_site(tmp_path, monkeypatch)


@pytest.fixture
def online(site: Site, monkeypatch: pytest.MonkeyPatch) -> Site:
    for name in ("PIP_NO_INDEX", "PIP_FIND_LINKS", "UV_NO_CACHE"):
        monkeypatch.delenv(name)
    monkeypatch.setenv("UV_CACHE_DIR", str(site.folder / "cache"))
    monkeypatch.setenv("PIP_RETRIES", "0")
    return site


@pytest.fixture
def absent(tmp_path: Path) -> ManagedUv:
    """The controller's uv, on a host that does not have it yet."""
    return ManagedUv(**controller_uv.find()[1], directory=str(tmp_path / "uv"))


@pytest.fixture
def uv(absent: ManagedUv, tmp_path: Path) -> ManagedUv:
    """A uv that is installed on the host."""
    (tmp_path / "installed").mkdir()
    (tmp_path / f"installed/uv-{absent.version}").symlink_to(UV)
    return replace(absent, directory=str(tmp_path / "installed"))


def installed(site: Site, pattern: str) -> Path:
    return next(site.release.glob(f"venv/lib/*/site-packages/{pattern}"))


def installer(site: Site) -> str:
    return installed(site, "queue-*.dist-info/INSTALLER").read_text().strip()


def edit(site: Site) -> None:
    write(site.source, {"shop.py": (site.source / "shop.py").read_text() + "x += 1\n"})


@pytest.mark.parametrize("strategy", ["linear", *slow_cases("mitogen_linear")])
def test_action_uploads_uv_only_for_the_first_installation(site: Site, absent: ManagedUv, strategy: str) -> None:
    tasks = []
    for number, requirements in enumerate([REQUIREMENTS, "queue==5.7\n"]):
        lines = requirements_file.parse(requirements, "requirements.txt", site.source)
        archive, path = site.folder / f"{number}.tar", site.folder / f"releases/{number}"
        archive.write_bytes(pack(contents(site.source, lines, site.runtime, [])))
        arguments = {"path": str(path), "archive": f"{path}.tar", "src": str(archive), "uv": "auto"}
        tasks.append({"celery_platform.stack.celery_build": arguments | {"controller_uv": {"directory": absent.directory}}})
    (site.folder / "releases").mkdir()
    is_absent = {"ansible.builtin.assert": {"that": f"'{absent.directory}' is not exists"}}
    # Without `src`, the action uploads nothing.
    shutil.copy(site.folder / "0.tar", site.folder / "releases/unserved.tar")
    arguments = {"path": f"{site.folder}/releases/unserved", "archive": f"{site.folder}/releases/unserved.tar", "uv": "auto"}
    arguments["controller_uv"] = controller_uv.find()[1] | {"directory": absent.directory}
    unserved = {"celery_platform.stack.celery_build": arguments, "register": "built", "failed_when": "'was not built' not in built.msg"}
    play = {"hosts": "all", "gather_facts": False, "tasks": [tasks[0] | {"check_mode": True}, unserved, is_absent, *tasks]}
    (site.folder / "play.yml").write_text(json.dumps([play]))
    command = [Path(sys.executable).with_name("ansible-playbook"), "-i", "localhost,", "-c", "local", "-vvv", site.folder / "play.yml"]
    command += ["-e", f"ansible_python_interpreter={sys.executable}"]
    environment = os.environ | {"ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg"), "ANSIBLE_REMOTE_TMP": str(site.folder / "remote")}
    environment |= strategy_settings(strategy)

    run = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    assert (run.returncode, "WARNING" in run.stderr) == (0, False), run.stdout + run.stderr
    # Mitogen does not log its transfers.
    assert sum(" PUT " in line and line.endswith("uv.gz") for line in run.stdout.splitlines()) == (strategy == "linear")
    assert absent.executable().read_bytes() == Path(UV).read_bytes()
    assert not list((site.folder / "remote").iterdir())
    assert [file.read_text().strip() for file in site.folder.glob("releases/*/venv/lib/*/site-packages/queue-*/INSTALLER")] == ["uv", "uv"]


def test_upload_is_verified_and_replaces_other_versions(absent: ManagedUv, tmp_path: Path) -> None:
    write(tmp_path / "uv", {"uv-0.1.0": "", "uv-partial": "left by an interrupted run"})
    upload = tmp_path / "upload"
    offered = replace(absent, upload=str(upload), sha256=hashlib.sha256(b"right").hexdigest())
    for content in (gzip.compress(b"wrong"), gzip.compress(b"right")[:-9], b"right"):
        upload.write_bytes(content)
        with pytest.raises(OSError, match=r"checksum|corrupt|gzip"):
            offered.executable()

    upload.write_bytes(gzip.compress(b"right"))
    path = offered.executable()

    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"right", 0o755)
    assert list(path.parent.glob("uv-*")) == [path]


@only_in_test_all
def test_release_built_by_pip_is_reused_without_uploading_uv(site: Site, absent: ManagedUv) -> None:
    site.build(REQUIREMENTS)
    first = installed(site, "queue.py")
    edit(site)

    assert site.build(REQUIREMENTS, managed_uv=absent) == []
    assert installed(site, "queue.py").samefile(first)
    with pytest.raises(UploadNeeded):
        site.build("queue==5.7\n", managed_uv=absent)
    assert not site.release.exists()


@only_in_test_all
def test_uv_builds_the_same_environment_as_pip(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, uv: ManagedUv) -> None:
    site = offline_site(tmp_path, monkeypatch)
    # Vendored wheels include the newest build tools, which must not replace the interpreter's.
    site.wheel("setuptools", "999")
    site.wheel("pip", "999")
    sources = '[tool.uv.sources]\nclient = {path = "missing"}\n'
    write(site.source, project("shop", "3.1", "client", scripts=f'scripts = {{ shop = "shop_code:main" }}\n{sources}'))
    found = {}
    for managed_uv in (None, uv):
        assert site.build(f"{REQUIREMENTS}.\n", managed_uv=managed_uv) == []
        bytecode = {path.relative_to(site.release) for path in site.release.glob("venv/**/*.pyc")}
        versions = release_builder.Release(site.release, "python3", {}).installed()
        found[installer(site)] = (versions, sorted(os.listdir(site.release / "venv/bin")), bytecode)
        shutil.rmtree(site.release)

    assert found["uv"] == found["pip"]


def test_private_index_of_pip_conf_is_used_and_uv_configuration_is_ignored(online: Site, uv: ManagedUv) -> None:
    with serve(online.folder, {"/": "robot:c0nf-tok3n"}) as private, serve(online.folder, {}) as other:
        files = {"pip.conf": f"[global]\nindex-url = {private.url('/simple')}\n"}
        write(online.folder, files | {"config/uv/uv.toml": f'[[index]]\nurl = "{other.url("/simple")}"\n'})
        environment = {"PIP_CONFIG_FILE": str(online.folder / "pip.conf"), "UV_INDEX": other.url("/simple")}
        assert online.build(REQUIREMENTS, managed_uv=uv, environment=environment) == []

    assert (installer(online), private.shown, other.given) == ("uv", set(), [])
    # A link into the cache would let a later build modify this release.
    assert installed(online, "queue.py").stat().st_nlink == 1
    assert installed(online, "__pycache__/queue.*.pyc")
    assert "queue==5.5" in subprocess.check_output([online.release / "venv/bin/pip", "freeze"], text=True)


@only_in_test_all
def test_cert_of_pip_conf_is_trusted(online: Site, uv: ManagedUv) -> None:
    def certify(name: str, *options: str) -> None:
        command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}", "-keyout", f"{name}.key"]
        subprocess.run([*command, "-out", f"{name}.pem", *options], cwd=online.folder, check=True, capture_output=True)

    certify("ca")
    certify("server", "-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(online.folder / "server.pem", online.folder / "server.key")
    with PrivateServer(online.folder, {}) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        index = server.url("/simple").replace("http:", "https:")
        write(online.folder, {"pip.conf": f"[global]\ncert = {online.folder}/ca.pem\nindex-url = {index}\n"})
        try:
            assert online.build(REQUIREMENTS, managed_uv=uv, environment={"PIP_CONFIG_FILE": str(online.folder / "pip.conf")}) == []
        finally:
            server.shutdown()

    assert installer(online) == "uv"


@only_in_test_all
def test_rejected_login_of_an_extra_index_stops_the_build(online: Site, uv: ManagedUv) -> None:
    with serve(online.folder, {}) as public, serve(online.folder, {"/": "robot:right"}) as private:
        environment = {"PIP_INDEX_URL": public.url("/simple"), "PIP_EXTRA_INDEX_URL": private.url("/simple").replace("right", "expired")}
        with pytest.raises(HostError, match="rejected the credentials"):
            online.build(REQUIREMENTS, managed_uv=uv, environment=environment)

    assert "/simple/queue/" not in public.given


@only_in_test_all
def test_hashes_are_enforced_despite_a_modified_cache(online: Site, uv: ManagedUv) -> None:
    digest = online.wheel("queue", "5.5")
    with serve(online.folder, {}) as server:
        index = f"--index-url {server.url('/simple')}\n"
        online.build(index + REQUIREMENTS, managed_uv=uv)
        next(online.folder.glob("cache/archive-*/*/queue.py")).write_text("modified")

        assert online.build(f"{index}queue==5.5 --hash=sha256:{digest}\n", managed_uv=uv) == []
        assert (installer(online), installed(online, "queue.py").read_text()) == ("uv", "")
        with pytest.raises(BuildError, match="DO NOT MATCH THE HASHES"):
            online.build(f"{index}queue==5.5 --hash=sha256:{'0' * 64}\n", managed_uv=uv)


@only_in_test_all
@pytest.mark.parametrize("locked", [False, True])
def test_upper_bound_of_requires_python_is_enforced(site: Site, uv: ManagedUv, locked: bool) -> None:
    site.wheel("kit", "1.0", python="<3.10")

    with pytest.raises(BuildError, match=r"no release of kit .* can be installed with this host's Python"):
        site.build(f"{REQUIREMENTS}kit==1.0\n", managed_uv=uv, locked=locked)


@only_in_test_all
def test_code_only_change_needs_neither_uv_nor_an_index(online: Site, uv: ManagedUv, absent: ManagedUv) -> None:
    files = project("shop", "1.0")
    pyproject = files["pyproject.toml"].replace("requires = []", 'requires = ["client"]')
    write(online.source, {"pyproject.toml": pyproject, "backend.py": f"import client\n{BACKEND}"})
    with serve(online.folder, {}) as server:
        environment = {"PIP_INDEX_URL": server.url("/simple"), "PIP_NO_CACHE_DIR": "1"}
        assert online.build(REQUIREMENTS, managed_uv=uv, environment=environment) == []
    first = installed(online, "queue.py")
    write(online.source, {"pyproject.toml": pyproject.replace("1.0", "2.0")})

    assert online.build(REQUIREMENTS, managed_uv=absent, environment=environment) == online.messages == []
    assert (installer(online), installed(online, "queue.py").samefile(first), online.version("shop")) == ("uv", True, "2.0")


@only_in_test_all
def test_choosing_pip_installs_the_dependencies_again(site: Site, uv: ManagedUv) -> None:
    site.build(REQUIREMENTS, managed_uv=uv)
    edit(site)

    site.build(REQUIREMENTS)

    assert installer(site) == "pip"


@only_in_test_all
@pytest.mark.parametrize(("fields", "reason"), [({"version": ""}, "no supported uv"), ({"platforms": ["macosx_11_0_arm64"]}, "platform")])
def test_pip_builds_silently_without_a_compatible_uv(site: Site, absent: ManagedUv, fields: dict[str, object], reason: str) -> None:
    assert site.build(REQUIREMENTS, managed_uv=replace(absent, **fields)) == site.messages == []
    assert (installer(site), reason in site.pip_reasons[0]) == ("pip", True)


@only_in_test_all
def test_pip_builds_with_a_warning_if_uv_is_broken(site: Site, absent: ManagedUv) -> None:
    (site.folder / "upload").write_bytes(gzip.compress(b"modified"))
    site.build(REQUIREMENTS, managed_uv=replace(absent, upload=str(site.folder / "upload")))
    assert (installer(site), "does not match the checksum" in site.messages[0]) == ("pip", True)

    write(Path(absent.directory), {f"uv-{absent.version}": "not executable"})
    (warning,) = site.build("queue==5.7\n", managed_uv=absent)
    assert (installer(site), warning.startswith("The release was built with pip, because uv failed: ")) == ("pip", True)
