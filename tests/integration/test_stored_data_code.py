"""The guard for stored data compares what the code of two releases can read, including releases with older runtimes."""

from __future__ import annotations

import getpass
import shutil
from types import SimpleNamespace

import pytest
import redis
from ansible_collections.celery_platform.stack.plugins.module_utils.host.systemd_units import UnitError
from ansible_collections.celery_platform.stack.plugins.module_utils.releases import comparison
from ansible_collections.celery_platform.stack.plugins.module_utils.releases.application_script import describe
from ansible_collections.celery_platform.stack.plugins.module_utils.releases.deployed_revision import Revision
from ansible_collections.celery_platform.stack.plugins.module_utils.releases.host_revisions import HostRevisions
from ansible_collections.celery_platform.stack.plugins.module_utils.releases.revision_check import RevisionCheck
from ansible_collections.celery_platform.stack.plugins.modules import stored_data
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations import stored_data as filters
from ansible_collections.celery_platform.stack.plugins.plugin_utils.syntax.escape import environment_file

from support.brokers import lasting_redis
from support.released_runtime import released_runtime
from support.sites import Site, free_port
from support.systemctl import systemd_in
from support.targets import only_in_test_all

APPLICATION = """
from celery import Celery
app = Celery("shop")
app.conf.update({settings!r})

@app.task
def mail(): pass
"""


class Releases:
    """The revisions `current` and `next` of an application on one Redis."""

    def __init__(self, folder, port):
        self.top, self.port, self.sites = folder / "celery", port, {}
        for name in ("current", "next"):
            directory = self.top / "shop" / name
            directory.mkdir(parents=True)
            site = self.sites[name] = Site(directory)
            site.write(APPLICATION.format(settings={}))
            site.set(broker_url=f"redis://127.0.0.1:{port}/0", key_prefix="shop:", queues='["default", "batch"]')
            (directory / "release").symlink_to(directory)
            (directory / "platform.conf").touch()
            (directory / "celery.env").write_text("".join(f"{key}={environment_file(value)}\n" for key, value in site.environment.items()))
        self.current, self.next = self.sites.values()
        self.warnings = []

    def send(self, **options):
        self.current.run("python", "-c", f"import celery_platform.worker, shop; shop.mail.apply_async(**{options!r})")

    def _run_command(self, command, environ_update, **_):
        arguments = command[command.index("celery-platform") + 1 :]
        run = self.sites[environ_update["CELERY_REVISION"]].run("python", "-m", "celery_platform.cli", *arguments, check=False)
        return run.returncode, run.stdout, run.stderr

    def use_runtime(self, revision, commit):
        site = self.sites[revision]
        site.environment["PYTHONPATH"] = f"{site.folder}:{released_runtime(self.top, commit)}"

    def query(self, *arguments):
        return describe(SimpleNamespace(run_command=self._run_command), "shop", "current", *arguments)

    def check(self, *options, **params):
        """Run a deploy's check, and return its description of the revisions."""

        def run(command, **arguments):
            if arguments:
                return self._run_command(command, **arguments)
            done = self.next.run(*command[2:], check=False)
            return done.returncode, done.stdout, done.stderr

        params |= {"path": str(self.top), "application": "shop", "contents": [], "state": "checked", "compare": True}
        params["check_command"] = ["python", "-m", "celery_platform.cli", "check", *options]
        module = SimpleNamespace(params=params, run_command=run, warn=self.warnings.append)
        systemd = systemd_in(self.top)[0]
        check = RevisionCheck(module, systemd, HostRevisions(module, systemd))
        check.check()
        return check.descriptions

    def findings(self):
        module = SimpleNamespace(params={"path": str(self.top)}, run_command=self._run_command, warn=self.warnings.append)
        before, after = comparison.compare(module, "shop", Revision(str(self.current.folder)))
        hostvars = {"app": {"celery_app_name": "shop", "found": {"applications": {"shop": before}, "wanted": {"shop": after}}}}
        plans = filters.storage_plans(hostvars, {"celery_worker": ["app"]}, ["app"], "found")
        answers = [stored_data.answer(module, survey) for plan in plans for survey in plan["surveys"]]
        return [finding["text"] for finding in filters.stranded_data(plans, answers, {})]


@pytest.fixture
def releases(tmp_path):
    port = free_port()
    with lasting_redis(port, tmp_path):
        yield Releases(tmp_path, port)


@only_in_test_all
def test_removed_serializer_is_refused_while_its_tasks_wait(releases):
    releases.current.write(APPLICATION.format(settings={"accept_content": ["json", "yaml"]}))
    releases.send()
    assert releases.findings() == []
    releases.send(serializer="yaml")
    (text,) = releases.findings()
    assert "does not accept the content types application/x-yaml. Affected: 1 queued task." in text


@pytest.mark.parametrize("commit", ["ce70bec", "601b4d3"])
def test_release_without_a_description_is_upgraded_with_a_warning(releases, commit):
    releases.current.run("python", "-c", "from celery_platform.worker import app; app.send_task('shop.unknown')")
    releases.use_runtime("current", commit)
    assert releases.findings() == []
    assert "too old to list its tasks" in releases.warnings[0]


@pytest.mark.parametrize("commit", ["ce70bec", "5d0b758"])
@pytest.mark.parametrize("run", [{"rollback": "back"}, {"keep_release": True}], ids=["rollback", "keep-release"])
def test_switch_to_an_unsupported_runtime_is_refused(releases, commit, run):
    releases.use_runtime("next", commit)
    with pytest.raises(UnitError, match=r"before 0\.9\.0.*were not changed\. Deploy its commit again"):
        releases.check(**run)


def test_image_with_an_unsupported_runtime_is_refused(releases):
    releases.use_runtime("next", "5d0b758")
    (releases.next.folder / "image").write_text("shop:1")
    with pytest.raises(UnitError, match="Build a new image"):
        releases.check()


@only_in_test_all
def test_rollback_to_the_oldest_supported_runtime_passes_its_check(releases):
    releases.use_runtime("next", "409627a")
    assert "shop.mail" in releases.check("--broker", rollback="back")["wanted"]["shop"]["code"]["tasks"]


def test_workers_are_described_with_the_applications_own_settings(releases):
    releases.current.write(APPLICATION.format(settings={"worker_concurrency": 5, "task_time_limit": 1200}))
    expected = {"concurrency": 5, "pool": "prefork", "time_limit": 1200, "broker_error": "", "tasks": {}}
    assert releases.query("workers") == expected


def test_unreachable_broker_is_described(releases):
    releases.current.set(broker_url=f"redis://127.0.0.1:{free_port()}/0")
    assert "refused" in releases.query("workers", "celery@default.app")["broker_error"]


def test_failed_queue_discovery_does_not_count_as_empty(releases):
    with redis.Redis(port=releases.port) as client:
        client.execute_command("ACL", "SETUSER", "default", "-scan", ">secret")
    server = {"address": "127.0.0.1", "port": releases.port, "user": getpass.getuser(), "passwords": ["secret"], "tls": {}}
    survey = {"id": 1, "broker": "redis", "local": True, "data": "tasks", "application": "shop", "database": "0", "queues": []}
    assert "NOPERM" in stored_data.answer(SimpleNamespace(params={"redis": server}), survey)["error"]


def test_check_describes_both_revisions_and_loads_each_once(releases, tmp_path):
    for name, site in releases.sites.items():
        site.write(APPLICATION.format(settings={}).replace("mail", name) + f"print({name!r}, file=open('{tmp_path}/loads', 'a'))")

    found = releases.check("--broker")

    assert sorted((tmp_path / "loads").read_text().split()) == ["current", "next"]
    assert found["applications"]["shop"]["code"] == releases.query("code")
    assert [name for name in found["wanted"]["shop"]["code"]["tasks"] if name.startswith("shop.")] == ["shop.next"]


def test_checked_revision_is_not_loaded_again_by_the_next_deploy(releases):
    releases.next.environment["PYTHONDONTWRITEBYTECODE"] = "1"
    described = releases.check()["wanted"]["shop"]["code"]
    shop = releases.top / "shop"
    (shop / "current").rename(shop / "previous")
    shutil.copytree(shop / "next", shop / "current", symlinks=True)
    (shop / "next/secret.env").write_text("NAME=changed\n")
    # Remove the current revision, so that any query of it fails.
    del releases.sites["current"]

    assert releases.check()["applications"]["shop"]["code"] == described


@only_in_test_all
def test_only_a_broken_next_revision_fails_the_check(releases):
    releases.current.write("import missing")
    assert "code" not in releases.check()["applications"]["shop"]

    with pytest.raises(UnitError, match="cannot load the beat scheduler") as failure:
        releases.check("--scheduler=missing:Scheduler")
    assert "content_types" not in str(failure.value)
