"""Releases built from lock files that the real tools wrote, with a private and a public index on loopback."""

import re
import subprocess
from types import SimpleNamespace

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import release_reuse
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_errors import BuildError
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.requirements_file import BadRequirements
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.archive import contents, pack
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.dependencies import required
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.selection import chosen_files

from support.build_site import BACKEND, UV, Site, borrow_pip, offline_site, project, write
from support.private_server import commit, serve
from support.targets import only_in_test_all, slow_cases

#: Each project has a public and a private package, a directory and a repository.
UV_PROJECT = """
[project]
name = "shop"
version = "1"
requires-python = ">=3.11"
dependencies = ["queue==5.5", "billing", "lib", "kit"]
[tool.uv.sources]
billing = {index = "own"}
lib = {path = "lib"}
kit = {git = "GIT", tag = "v1"}
[[tool.uv.index]]
name = "own"
url = "PRIVATE"
explicit = true
[[tool.uv.index]]
url = "PUBLIC"
default = true
"""
POETRY_PROJECT = """
[project]
name = "shop"
[tool.poetry]
package-mode = false
[tool.poetry.dependencies]
python = "^3.11"
queue = "==5.5"
billing = {version = "*", source = "own"}
lib = {path = "lib"}
kit = {git = "GIT", tag = "v1"}
[[tool.poetry.source]]
name = "main"
url = "PUBLIC"
priority = "primary"
[[tool.poetry.source]]
name = "own"
url = "PRIVATE"
priority = "explicit"
"""
PIPFILE = """
[[source]]
name = "main"
url = "PUBLIC"
verify_ssl = true
[[source]]
name = "own"
url = "PRIVATE"
verify_ssl = true
[packages]
Queue = "==5.5"
billing = {version = "*", index = "own"}
lib = {path = "./lib"}
kit = {git = "GIT", ref = "v1"}
pywin32 = {version = "*", markers = "sys_platform == 'win32'"}
[workers]
client = "==8.0"
[scripts]
work = "celery worker"
"""
TOOLS = {
    "uv": ("uv.lock", "pyproject.toml", UV_PROJECT),
    "poetry": ("poetry.lock", "pyproject.toml", POETRY_PROJECT),
    "pipenv": ("Pipfile.lock", "Pipfile", PIPFILE),
}
VERSIONS = ["uv", *slow_cases("poetry==2.5.4", "poetry==1.8.5", "pipenv==2027.0.6", "pipenv==2023.12.1")]


def package(name):
    """Return a project's files. Poetry 1 would build a project that lacks Poetry's table. Older Pipenv versions build it as editable."""
    table = f'[tool.poetry]\nname = "{name}"\nversion = "1.0"\ndescription = ""\nauthors = []\n'
    return project(name, "1.0", scripts=table) | {"backend.py": f"{BACKEND}build_editable = build_wheel\n"}


@pytest.fixture
def shop(request, tmp_path, monkeypatch):
    """A project that is not locked yet. The public index has a package with the private package's name and version."""
    name = (tool := getattr(request, "param", "uv")).partition("=")[0]
    borrow_pip(monkeypatch)
    site = offline_site(tmp_path, monkeypatch)
    for variable in ("PIP_NO_INDEX", "PIP_FIND_LINKS", "UV_NO_CACHE"):
        monkeypatch.delenv(variable)
    for variable in ("WORKON_HOME", "POETRY_CACHE_DIR", "PIPENV_CACHE_DIR", "PIP_CACHE_DIR"):
        monkeypatch.setenv(variable, str(tmp_path / variable))
    monkeypatch.setenv("PIPENV_IGNORE_VIRTUALENVS", "1")
    (tmp_path / "own").mkdir()
    own = Site(tmp_path / "own")
    for wheel in own.index.iterdir():
        wheel.unlink()
    own.wheel("billing", "1.0", files={"origin.py": "index = 'private'"})
    site.wheel("billing", "1.0", files={"origin.py": "index = 'public'"})
    commit(write(own.folder / "git/kit.git", package("kit")))
    write(site.source / "lib", package("lib"))
    with serve(site.folder, {}) as public, serve(own.folder, {}) as private:
        public.publishes_hashes = private.publishes_hashes = True
        lock, manifest, text = TOOLS[name]
        urls = {"PUBLIC": public.url("/simple"), "PRIVATE": private.url("/simple"), "GIT": private.url("/git/kit.git")}
        write(site.source, {manifest: re.sub("|".join(urls), lambda found: urls[found[0]], text)})
        program = [UV] if name == "uv" else [UV, "tool", "run", "--isolated", f"--from={tool}", name]

        def run(*arguments):
            done = subprocess.run([*program, *arguments], cwd=site.source, capture_output=True, text=True)
            assert not done.returncode, done.stdout + done.stderr

        files = {"lock": site.source / lock, "manifest": site.source / manifest}
        yield SimpleNamespace(site=site, own=own, public=public, private=private, run=run, **files)


def read(shop, **options):
    return required(shop.lock, shop.site.source, warn=pytest.fail, **options)


def build(shop, name="release", environment=None, uv=""):
    site, environment = shop.site, environment or {}
    files = chosen_files(site.source)
    entries = contents(site.source, read(shop, environment=environment), site.runtime, files, locked=True)
    (site.folder / "release.tar").write_bytes(pack(entries))
    site.release = site.folder / name / "release"
    options = {"python": "python3", "environment": environment, "group": "root", "mode": "0750", "note": "", "uv": uv}
    site.messages += release_reuse.build(site.release, site.folder / "release.tar", **options)
    return site.python("import origin, lib_code, kit_code; print(origin.index)")


def edit(file, old, new):
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


@pytest.mark.parametrize("shop", VERSIONS, indirect=True)
def test_private_package_never_comes_from_the_public_index(shop):
    shop.run("lock")
    assert build(shop) == "private"

    next(shop.own.index.glob("billing-*")).unlink()
    with pytest.raises(BuildError, match="DO NOT MATCH THE HASHES"):
        build(shop, "second")


@pytest.mark.parametrize("shop", VERSIONS, indirect=True)
def test_stale_lock_file_is_refused_until_the_printed_command_is_run(shop):
    shop.run("lock")
    edit(shop.manifest, "==5.5", "==5.7")

    with pytest.raises(BadRequirements, match="does not match its") as refusal:
        read(shop)
    shop.run(*re.search(r"Run `\w+ (.*?)`", str(refusal.value))[1].split())

    assert [line.version for line in read(shop) if line.name == "queue"] == ["5.7"]


@only_in_test_all
@pytest.mark.parametrize("public_version", ["1.0", "2.0"])
def test_build_with_uv_gets_the_private_package(shop, public_version):
    next(shop.site.index.glob("billing-*")).unlink()
    shop.site.wheel("billing", public_version, files={"origin.py": "index = 'public'"})
    shop.run("lock")

    assert build(shop, uv=UV) == "private"
    # If both indexes have the locked version, uv may try the wrong file. Its hash fails, and pip takes over.
    assert public_version == "1.0" or not shop.site.messages


def test_stale_lock_file_is_refused_while_its_index_denies_access(shop, monkeypatch):
    shop.run("lock")
    shop.public.logins = shop.private.logins = {"/simple": "robot:secret"}
    monkeypatch.setenv("UV_NO_CACHE", "1")
    assert read(shop)

    edit(shop.manifest, '"billing",', '"billing>=1",')
    with pytest.raises(BadRequirements, match="Run `uv lock`"):
        read(shop)


def test_relocking_is_not_advised_for_a_project_that_uv_cannot_parse(shop, monkeypatch):
    shop.run("lock")
    monkeypatch.setenv("COLUMNS", "30")
    edit(shop.manifest, 'name = "shop"', 'name = ""')

    with pytest.raises(BadRequirements, match=r"Not a valid package.*Correct that file$"):
        read(shop)


def test_lock_file_with_changed_uv_constraints_is_refused_while_the_index_is_down(shop, monkeypatch):
    shop.run("lock")
    monkeypatch.setenv("UV_HTTP_RETRIES", "0")
    monkeypatch.setenv("UV_NO_CACHE", "1")
    edit(shop.manifest, "[tool.uv.sources]", '[tool.uv]\nconstraint-dependencies = ["billing<1"]\n[tool.uv.sources]')
    shop.public.shutdown()
    shop.public.server_close()

    with pytest.raises(BadRequirements, match=r"does not accept it as current.*Run `uv lock`"):
        read(shop)


@only_in_test_all
def test_indexes_of_the_inventory_replace_those_of_the_lock_file(shop):
    shop.run("lock")
    shop.private.logins = {"/simple": "robot:secret"}
    environment = {"PIP_INDEX_URL": shop.public.url("/simple"), "PIP_EXTRA_INDEX_URL": shop.private.url("/simple")}

    assert not [line for line in read(shop, environment=environment) if line.options]
    assert build(shop, environment=environment) == "private"


@only_in_test_all
def test_wheel_without_a_published_hash_is_taken_from_its_url(shop):
    shop.private.publishes_hashes = False
    shop.run("lock")

    assert build(shop) == "private"
    assert "/simple/billing/" not in shop.public.given


def test_platform_specific_private_wheel_is_refused_until_its_index_publishes_hashes(shop):
    shop.own.wheel("billing", "1.0", tag="cp311-abi3-manylinux2014_x86_64")
    shop.private.publishes_hashes = False
    shop.run("lock")

    with pytest.raises(BadRequirements, match="no hash for billing, so another index could replace") as refusal:
        read(shop)
    shop.private.publishes_hashes = True
    shop.run(*re.search(r"run `uv (.*?)`", str(refusal.value))[1].split())

    assert ["--hash" in line.text for line in read(shop) if line.name == "billing"] == [True]


@only_in_test_all
def test_directory_of_wheels_gets_hashes(shop):
    shop.own.index.rename(shop.site.source / "wheels")
    edit(shop.manifest, f'"{shop.private.url("/simple")}"', '"wheels"\nformat = "flat"')
    shop.run("lock")

    assert ["--hash" in line.text for line in read(shop) if line.name == "billing"] == [True]
    next(shop.site.index.glob("billing-*")).unlink()
    assert build(shop) == "private"


@only_in_test_all
@pytest.mark.parametrize("shop", ["pipenv==2027.0.6"], indirect=True)
def test_pipfile_edit_that_pipenv_ignores_keeps_the_lock_file_valid(shop):
    shop.run("lock")
    edit(shop.manifest, "Queue =", "# A comment\nqueue =")
    edit(shop.manifest, "celery worker", "celery beat")
    shop.run("verify")

    assert {"queue", "client"} <= {line.name for line in read(shop, groups=["workers"])}


@only_in_test_all
@pytest.mark.parametrize("shop", ["pipenv==2027.0.6", "pipenv==2023.12.1"], indirect=True)
def test_pipfile_without_sources_uses_the_index_of_the_hosts(shop):
    shop.manifest.write_text(shop.manifest.read_text().partition("[packages]")[0])
    shop.run("lock")
    shop.manifest.write_text("[packages]\n")
    with pytest.raises(BadRequirements, match="does not match its"):
        read(shop)

    shop.run("lock")
    assert read(shop) == []


def set_own_settings(shop, monkeypatch, settings):
    """Set the operator's environment variables and uv.toml. MIRROR stands for another URL of the public index."""
    mirror = shop.public.url("/simple").replace("127.0.0.1", "localhost")
    for name, value in settings.items():
        if name.startswith("UV_"):
            monkeypatch.setenv(name, value.replace("MIRROR", mirror))
        else:
            write(shop.site.folder, {f"{name}/uv/uv.toml": value.replace("MIRROR", mirror)})


@pytest.mark.parametrize(
    "settings",
    [
        {"UV_DEFAULT_INDEX": "MIRROR"},
        *slow_cases(
            {"UV_EXCLUDE_NEWER": "2020-01-01", "UV_RESOLUTION": "lowest", "UV_NO_SOURCES": "1"},
            {"config": 'exclude-newer = "7 days"', "xdg": 'prerelease = "allow"'},
        ),
    ],
)
def test_settings_of_the_operator_do_not_make_a_lock_file_stale(shop, monkeypatch, settings):
    shop.run("lock")
    expected, locked = read(shop), shop.lock.read_text()
    set_own_settings(shop, monkeypatch, settings)

    assert (read(shop), shop.lock.read_text()) == (expected, locked)
    edit(shop.manifest, "==5.5", "==5.7")
    with pytest.raises(BadRequirements, match=f"Run `uv lock`.* Run it without .*{next(iter(settings))}"):
        read(shop)


@pytest.mark.parametrize(
    "options",
    [
        ["--exclude-newer=2020-01-01", "--resolution=lowest-direct", "--prerelease=allow", "--fork-strategy=fewest"],
        *slow_cases(["--exclude-newer=7 days", "--exclude-newer-package=other=3 days", "--exclude-newer-package=more=2020-01-01"]),
    ],
)
def test_options_of_the_author_do_not_make_a_lock_file_stale(shop, options):
    # Exempt the test packages from the date limit, because the index publishes no upload times.
    shop.run("lock", *options, "--exclude-newer-package=queue=false", "--exclude-newer-package=billing=false")
    assert read(shop)

    edit(shop.manifest, "[tool.uv.sources]", '[tool.uv]\nresolution = "lowest"\n[tool.uv.sources]')
    with pytest.raises(BadRequirements, match="Run `uv lock`"):
        read(shop)


def test_lock_file_from_a_mirror_is_accepted_until_the_project_names_another_index(shop):
    public = shop.public.url("/simple")
    edit(shop.manifest, f'[[tool.uv.index]]\nurl = "{public}"\ndefault = true\n', "")
    shop.run("lock", f"--default-index={public}")
    assert f"-url {public}" in "".join(line.text for line in read(shop))

    with shop.manifest.open("a") as file:
        file.write(f'[[tool.uv.index]]\nurl = "{public.replace("127.0.0.1", "localhost")}"\ndefault = true\n')
    with pytest.raises(BadRequirements, match="does not match its"):
        read(shop)
