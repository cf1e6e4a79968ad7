"""The standalone Python and the build commands of a release."""

import hashlib
import json
import os
import subprocess
import sys
import tarfile

import pytest
from ansible_collections.celery_platform.stack.plugins.modules import _build_commands, _python_archive

from support.build_site import write

CONFIGURATION = "lib/python3.12/_sysconfigdata__linux_aarch64-linux-gnu.py"
#: Mounts the writable copy as systemd does for celery-exec, and drops privileges.
LAUNCHER = 'mount --bind "${_CELERY_WRITABLE_SOURCE%:*}" "$0" && cd "$0" && umask 077 && exec setpriv --reuid=nobody "$@"'


@pytest.fixture
def archive(tmp_path):
    """An archive in the layout of python-build-standalone."""
    variables = "# system configuration generated and used by the sysconfig module\nbuild_time_vars = {'LIBDIR': '/install/lib'}\n"
    write(tmp_path / "python", {"bin/python3.12": "#!/bin/sh\n", CONFIGURATION: variables})
    (tmp_path / "python/bin/python3.12").chmod(0o700)
    with tarfile.open(tmp_path / "python.tar.gz", "w:gz") as tar:
        tar.add(tmp_path / "python", "python")
    return tmp_path / "python.tar.gz"


def package(tmp_path, **options):
    return _python_archive.package("3.12", "aarch64", "/opt/shop/py", str(tmp_path / "cache"), **options)


def test_local_archive_is_verified_and_relocated(tmp_path, archive):
    with pytest.raises(OSError, match="Hash mismatch"):
        package(tmp_path, archive=str(archive), sha256="0" * 64)

    with tarfile.open(package(tmp_path, archive=str(archive), sha256=hashlib.sha256(archive.read_bytes()).hexdigest())) as tar:
        assert tar.getmember("./bin/python3.12").mode == 0o755
        assert b"/opt/shop/py/lib" in tar.extractfile(f"./{CONFIGURATION}").read()


def test_mirror_must_serve_the_published_archive(tmp_path, archive):
    listing = [sys.executable, "-m", "uv", "python", "list", "--only-downloads", "--output-format=json", "cpython-3.12-linux-aarch64-gnu"]
    url = json.loads(subprocess.check_output([*listing, "--offline"], env={"HOME": str(tmp_path)}))[0]["url"]
    os.renames(archive, tmp_path / "mirror" / url.partition("/download/")[2].replace("%2B", "+"))

    with pytest.raises(OSError, match="Hash mismatch"):
        package(tmp_path, mirror=(tmp_path / "mirror").as_uri())


@pytest.mark.needs("mounts")
def test_build_commands_run_once_and_only_complete_output_is_kept(tmp_path):
    def build(*commands):
        write(tmp_path, {"release.json": json.dumps({"build_commands": commands})})
        return _build_commands.build(tmp_path, "nobody", ["unshare", "--mount", "sh", "-c", LAUNCHER, str(tmp_path / "app")])

    write(tmp_path, {"app/manage.py": ""})
    with pytest.raises(OSError, match=r"command 2 .* status 3:\nbroken"):
        build("mkdir static", "sh -c 'echo broken; exit 3'")
    with pytest.raises(OSError, match="Add its Debian package to celery_app_packages"):
        build("sh -c 'echo libGL.so.1: cannot open shared object file; exit 1'")
    assert os.listdir(tmp_path / "app") == ["manage.py"]

    assert [build("mkdir static", "touch static/site.css") for _ in range(2)] == [2, 0]
    status = (tmp_path / "app/static/site.css").stat()
    assert (status.st_uid, status.st_mode & 0o777) == (0, 0o644)
