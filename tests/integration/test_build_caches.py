"""Builds with uv and pip are deterministic, and do not depend on files that an earlier build left in the cache."""

import hashlib
import os
import tarfile
import time

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import build_cache, build_packages, requirements_file, wheels
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.managed_uv import ManagedUv
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.archive import contents, pack
from ansible_collections.celery_platform.stack.plugins.plugin_utils.controller import controller_uv

from support.build_site import UV, borrow_pip, offline_site, project, write
from support.private_server import serve
from support.targets import slow_cases

PAIR = "vision==1.0\nheadless==1.0\n"


@pytest.fixture
def site(tmp_path, monkeypatch):
    """A site with an index on loopback, and with caches."""
    borrow_pip(monkeypatch)
    site = offline_site(tmp_path, monkeypatch)
    for name in ("PIP_NO_INDEX", "PIP_FIND_LINKS", "UV_NO_CACHE", "PIP_CERT", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)
    for tool in ("PIP", "UV"):
        monkeypatch.setenv(f"{tool}_CACHE_DIR", str(tmp_path / "cache" / tool.lower()))
    with serve(tmp_path, {}) as site.server:
        site.server.publishes_hashes = True
        monkeypatch.setenv("PIP_INDEX_URL", site.server.url("/simple"))
        yield site


@pytest.fixture
def installers(tmp_path):
    """The options of a build for each kind of `celery_app_uv`."""
    uv = ManagedUv(**controller_uv.find()[1], directory=str(tmp_path))
    (tmp_path / f"uv-{uv.version}").symlink_to(UV)
    return {"auto": {"managed_uv": uv}, "path": {"uv": UV}, "pip": {}}


def installed(site, pattern):
    return next(site.release.glob(f"venv/lib/*/site-packages/{pattern}")).read_text().strip()


def publish_pair(site):
    for name in ("vision", "headless"):
        site.wheel(name, "1.0", files={"cv/core.py": f"# {name}"})


@pytest.mark.slow
@pytest.mark.parametrize("installer", ["auto", pytest.param("path", marks=pytest.mark.slow)])
def test_pip_is_used_if_packages_contain_conflicting_files(site, installers, installer):
    publish_pair(site)

    warnings = site.build(PAIR, **installers[installer])

    assert installed(site, "vision-*/INSTALLER") == "pip"
    (reason,) = site.pip_reasons if installer == "auto" else warnings
    assert "'headless' and 'vision' both contain 'cv/core.py'" in reason


def test_uv_is_used_if_overlapping_package_files_are_identical(site, installers):
    for name in ("vision", "headless"):
        site.wheel(name, "1.0", files={"cv/__init__.py": ""})

    assert site.build(PAIR, **installers["auto"]) == []
    assert installed(site, "vision-*/INSTALLER") == "uv"


def test_conflicting_package_files_are_reported_if_only_uv_has_the_index(site, monkeypatch):
    publish_pair(site)
    monkeypatch.delenv("PIP_INDEX_URL")

    (warning,) = site.build(PAIR, uv=UV, environment={"UV_DEFAULT_INDEX": site.server.url("/simple")})

    assert warning.startswith("The hosts may get different code: 'headless' and 'vision' both contain")


@pytest.mark.slow
@pytest.mark.parametrize("installer", ["auto", *slow_cases("path")])
def test_changed_file_on_the_index_is_fetched_again(site, installers, installer):
    site.server.lifetime = 600
    for state, queue in (("old", "5.5"), ("newer", "5.7")):
        site.wheel("ledger", "1.0", files={"state": state})

        assert site.build(f"ledger==1.0\nqueue=={queue}\n", **installers[installer]) == []
        assert installed(site, "state") == state


@pytest.mark.slow
@pytest.mark.parametrize(
    ("installer", "change", "has_cache"),
    [
        ("auto", {"build_id": "2"}, True),
        pytest.param("pip", {"build_id": "2"}, True, marks=pytest.mark.slow),
        pytest.param("pip", {"build_id": "2"}, False, marks=pytest.mark.slow),
        pytest.param("auto", {"packages": ["libpq-dev"]}, False, marks=pytest.mark.slow),
        pytest.param("path", {"environment": {"CFLAGS": "-O3"}}, True, marks=pytest.mark.slow),
    ],
)
def test_new_build_settings_compile_again(site, installers, monkeypatch, installer, change, has_cache):
    monkeypatch.setattr(build_packages, "install", lambda names, record: None)
    if has_cache:
        # On a host, the sandbox provides the cache directory.
        select = build_cache.select
        monkeypatch.setattr(build_cache, "select", lambda _, *arguments: select(site.folder / "cache", *arguments))
    library, files = site.folder / "library", project("driver", "1.0", scripts='files = ["linked"]\n')
    files["backend.py"] += f"import shutil\nshutil.copy({str(library)!r}, 'linked')\n"
    with tarfile.open(site.index / "driver-1.0.tar.gz", "w:gz") as archive:
        archive.add(write(site.folder / "driver", files), "driver-1.0")

    def linked(state, queue, **options):
        library.write_text(state)
        write(site.source, {"shop.py": f"# {state}"})
        assert site.build(f"driver==1.0\nqueue=={queue}\n", **installers[installer], **options) == []
        return installed(site, "linked")

    assert linked("first", "5.5") == "first"
    assert linked("second", "5.5", **change) == "second"
    assert linked("third", "5.7", **change) == ("second" if has_cache else "third")


def test_uv_that_is_configured_as_offline_still_builds(site):
    write(site.folder, {"config/uv/uv.toml": "offline = true"})

    assert site.build("queue==5.5\n", uv=UV, environment={"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(site.index)}) == []


def test_other_build_packages_create_a_new_release(site):
    def archive(*packages):
        return pack(contents(site.source, [], site.runtime, [], build_packages=packages))

    assert archive("gcc", "libpq-dev") == archive("libpq-dev", "gcc") != archive("gcc")


@pytest.mark.slow
def test_new_build_id_downloads_vendored_wheels_again(site):
    lines = requirements_file.parse("ledger==1.0", "requirements.txt", site.source)
    site.server.lifetime = 600
    for build_id in ("", "2"):
        digest = site.wheel("ledger", "1.0", files={"state": build_id})
        (wheel,) = wheels.gather(lines, [], "", ["3.11.2-x86_64"], site.folder / "packed", {}, build_id=build_id).iterdir()

        assert hashlib.sha256(wheel.read_bytes()).hexdigest() == digest


def test_only_unused_caches_of_other_settings_are_removed(tmp_path):
    def select(build_id):
        return build_cache.select(tmp_path, build_id, [], {"PIP_INDEX_URL": "https://index.invalid"}, "3.13").get("UV_CACHE_DIR")

    assert select("") is None
    old, current, recent = (os.path.dirname(select(name)) for name in ("old", "current", "recent"))
    write(tmp_path, {"uv/file": "", **{f"{cache}/uv/file": "" for cache in (old, current, recent)}})
    for cache in (tmp_path / "uv", old, current):
        os.utime(cache, (0, time.time() - 2 * build_cache.KEPT))

    select("current")
    select("next")

    assert set(map(str, tmp_path.iterdir())) == {str(tmp_path / "uv"), current, recent}
