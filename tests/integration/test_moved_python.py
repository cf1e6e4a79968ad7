"""The check of a team's Python archive, with copies of the Python that runs the tests."""

import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import moved_python
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.moved_python import UnusablePython
from ansible_collections.celery_platform.stack.plugins.modules import _python_archive

from support import REPOSITORY, python_archive
from support.build_site import write
from support.python_archive import NAME, VERSION

OTHER_ARCHITECTURE = "aarch64" if platform.machine() == "x86_64" else "x86_64"


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    return python_archive.copy(tmp_path_factory.mktemp("original") / "python")


@pytest.fixture
def python(original, tmp_path):
    """A working Python. Its files are hard links, so a test must replace a file instead of writing to it."""
    return shutil.copytree(original, tmp_path / "python", symlinks=True, copy_function=os.link)


def replace(file, text):
    file.unlink(missing_ok=True)
    file.write_text(text)
    file.chmod(0o755)


def set_zones(python, zones):
    for file in python.glob(f"lib/{NAME}/_sysconfigdata_*.py"):
        replace(file, file.read_text().replace(f"'{moved_python.SYSTEM_ZONES}'", f"'{zones}'"))


def check(python, architecture=None, variables=("SSL_CERT_DIR",)):
    return moved_python.check(python, VERSION, architecture or platform.machine(), variables)


def test_relocatable_python_passes(python):
    assert check(python) == []


def test_time_zones_that_only_the_controller_has_are_refused(python, tmp_path):
    set_zones(python, shutil.copytree("/usr/share/zoneinfo/Etc", tmp_path / "zoneinfo"))

    with pytest.raises(UnusablePython, match=r"no time zones.*Set PYTHONTZPATH"):
        check(python)
    assert check(python, variables=["PYTHONTZPATH", "SSL_CERT_DIR"]) == []


def test_time_zones_in_the_archive_are_accepted(python):
    set_zones(python, shutil.copytree("/usr/share/zoneinfo/Etc", python / "share/zoneinfo"))

    assert check(python) == []


def test_standard_library_outside_the_archive_is_refused(python):
    replace(python / "bin" / NAME, f'#!/bin/sh\nexec {sys.executable} "$@"\n')

    with pytest.raises(UnusablePython, match="takes its standard library from"):
        check(python)


def test_shared_library_outside_the_archive_is_refused(python, tmp_path):
    library = shutil.copy(next(Path("/usr/lib").glob("*/libz.so.1")), tmp_path)
    replace(python / f"lib/{NAME}/sitecustomize.py", f"import ctypes\nctypes.CDLL({library!r})\n")

    with pytest.raises(UnusablePython, match=f"loads {library}"):
        check(python)


@pytest.mark.parametrize("module", ["ensurepip", "venv"])
def test_python_without_a_module_for_builds_is_refused(python, module):
    shutil.rmtree(python / "lib" / NAME / module)

    with pytest.raises(UnusablePython, match=f"ModuleNotFoundError.*'{module}'"):
        check(python)


def test_other_version_architecture_or_system_is_refused(python):
    with pytest.raises(UnusablePython, match=r"no bin/python3\.12"):
        moved_python.check(python, "3.12", platform.machine(), ())
    with pytest.raises(UnusablePython, match=f"but the host is {OTHER_ARCHITECTURE}"):
        check(python, OTHER_ARCHITECTURE)
    replace(python / "bin" / NAME, "MZ")
    with pytest.raises(UnusablePython, match="not built for Linux"):
        check(python)


def test_controller_on_another_platform_reads_the_configuration_and_reports_skipped_checks(python, monkeypatch):
    monkeypatch.setattr(moved_python.sys, "platform", "darwin")

    (warning,) = check(python)

    assert "was not started on the controller" in warning
    set_zones(python, "/opt/elsewhere")
    with pytest.raises(UnusablePython, match="no time zones"):
        check(python)


def test_certificates_that_a_host_lacks_are_reported(python):
    patch = "import _ssl\n_ssl.get_default_verify_paths = lambda: ('FILE', '/opt/ssl/cert.pem', 'DIR', '/opt/ssl/certs')\n"
    replace(python / f"lib/{NAME}/sitecustomize.py", patch)

    (warning,) = check(python, variables=())

    assert "/opt/ssl/certs" in warning
    assert check(python, variables=["SSL_CERT_FILE"]) == []


@pytest.mark.slow
def test_cached_archive_is_validated_again_with_other_variables(python, tmp_path):
    set_zones(python, "/opt/elsewhere")
    arguments = VERSION, platform.machine(), str(tmp_path / "host"), str(tmp_path / "cache")
    download = python_archive.pack(python)

    packed = _python_archive.package(*arguments, **download, variables=["PYTHONTZPATH"])

    subprocess.run(["tar", "-xf", packed, "-C", write(tmp_path / "host", {".complete": ""})], check=True)
    program = "import zoneinfo; print(zoneinfo.ZoneInfo('UTC'))"
    assert subprocess.check_output([tmp_path / "host/bin" / NAME, "-c", program], env={"PYTHONTZPATH": "/usr/share/zoneinfo"}) == b"UTC\n"
    with pytest.raises(UnusablePython, match="no time zones"):
        _python_archive.package(*arguments, **download)


@pytest.mark.slow
def test_dry_run_of_the_preflight_refuses_the_archive(python, tmp_path):
    set_zones(python, "/opt/elsewhere")
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "celery_app_name": "shop",
        "celery_app_source": str(write(tmp_path / "shop", {"requirements.txt": "celery==5.7.0\n"})),
        "celery_app_build_directory": str(tmp_path / "cache"),
        "celery_app_python": VERSION,
        "celery_app_python_download": python_archive.pack(python),
    }
    task = {"ansible.builtin.import_role": {"name": "celery_platform.stack.celery_app", "tasks_from": "pack.yml"}}
    files = {"hosts.yml": {"celery_worker": {"hosts": {"one": variables}}}, "play.yml": [{"hosts": "all", "tasks": [task]}]}
    write(tmp_path, {name: yaml.safe_dump(content) for name, content in files.items()})
    environment = {"PATH": os.defpath, "HOME": str(tmp_path), "LC_ALL": "C.UTF-8", "ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg")}
    command = [sys.executable, "-m", "ansible", "playbook", "-i", "hosts.yml", "play.yml", "--check"]

    run = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, stdin=subprocess.DEVNULL)

    output = " ".join((run.stdout + run.stderr).split())
    assert (run.returncode, "it finds no time zones" in output, f"File: {tmp_path}/python.tar.gz" in output) == (2, True, True), output
