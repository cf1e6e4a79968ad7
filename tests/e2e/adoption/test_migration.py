"""Follows docs/how-to/migration.md on one host, while a producer keeps sending with the old settings. Run with -s to see the counts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from support.migration_site import BILLING, DROP_IN, MIGRATE, PASSWORD, STOPPING, UNITS, WORKERS, Migration
from support.targets import nightly_except
from support.waiting import wait_for


@pytest.fixture(params=nightly_except([*WORKERS], "rabbitmq"))
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Migration]:
    migration = Migration(tmp_path, request.param)
    try:
        migration.set_lab("started")
        migration.install()
        yield migration
    finally:
        migration.set_lab("absent")


def changes(output: str) -> int:
    return sum(map(int, re.findall(r"ok=\d+ +changed=(\d+)", output) or [-1]))


def prepare(site: Migration) -> None:
    if site.start == "redis-without-password":
        site.type(f"{MIGRATE} -e migrate_sure=yes", refused="nothing was changed.* old producers could no longer log in")
        site.ssh("redis-cli", stdin=f"ACL SETUSER legacy on >{PASSWORD} ~* &* +@all\n")
        site.use_login("legacy", PASSWORD)
    site.ssh(f"rm -f {STOPPING}")
    finished = site.old("send")
    site.early = {"result": finished, "chord": site.old("send_chord")}
    site.old("send_backlog")
    site.early["running"] = site.old("send_hold", STOPPING)
    wait_for("the old worker", lambda: len(site.ran()) == 2, every=1)
    site.start_producer()


def dry_run(site: Migration) -> None:
    output = site.type(f"{MIGRATE} --check -e migrate_sure=yes" if site.start == "redis-with-password" else MIGRATE)
    print(*re.findall(r"(?m)(?:Unit|Broker|Queue|Results) \S+(?: on one)?: .*", output), sep="\n")
    for expected in (
        "Unit celery.service on one: running, enabled",
        "1 worker connected",
        r"Queue celery: \d+ queued, [1-9]\d* unacknowledged",
        "Queue mail: 22 queued, 0 unacknowledged",
        "1 unfinished chord",
        "This was a dry run",
    ):
        assert re.search(expected, output), output
    assert changes(output) == 0
    assert site.ssh(UNITS).split() == ["active", "enabled"] * 2


def migrate(site: Migration) -> None:
    if site.start == "redis-with-password":
        site.type(f"{MIGRATE} -e migrate_sure=yes -e migrate_stop_timeout=1", refused="celery.service.* did not stop within 1 seconds")
    output = site.type(f"{MIGRATE} -e migrate_sure=yes")
    print(*re.findall("Moved: .*", output))
    assert site.early["running"] in site.ran()
    assert "mail: 22" in output
    assert site.ssh(UNITS).replace("failed", "inactive").split() == ["inactive", "disabled", "inactive", "linked"]
    site.ssh(f"test ! -e {DROP_IN} && systemctl is-active celery-shop-beat")


def collect_late_tasks(site: Migration) -> None:
    site.type("status", refused=r"The old broker of shop has \d+ tasks in celery, which no worker reads")
    site.ssh("touch /srv/shop/stop; while systemctl is-active producer; do sleep 1; done")
    late_chord = site.old("send_chord")
    if site.start == "redis-without-password":
        settings = site.settings
        site.settings = {name: value for name, value in settings.items() if not name.startswith("migrate_")}
        site.edit()
        site.type("status", refused="shop has 2 tasks for the queue mail in Redis database 0 without the key prefix")
        assert "Deleted nothing" in site.type("playbooks/operations/discard.yml -e discard_sure=yes")
        site.settings = settings
        site.edit()
    site.type(f"{MIGRATE} -e migrate_sure=yes")
    check_results(site, late_chord)


def check_results(site: Migration, late_chord: str) -> None:
    accepted = site.wait_for_all_tasks()
    assert changes(site.type(f"{MIGRATE} -e migrate_sure=yes")) == 0
    site.type(f"{MIGRATE} -e migrate_sure=yes -e migrate_follow=1")
    assert None not in site.old("results", accepted)
    assert site.old("results", [site.early["chord"], late_chord]) == [3, 3]
    assert site.ssh(f"celery-exec celery result {site.early['result']}").splitlines()[-1] == "1"
    site.type("status")


def go_back(site: Migration) -> None:
    site.type("drain HOST=one")
    site.old("send_backlog")
    site.old("send", 20)
    passwords = f"{PASSWORD}\n{PASSWORD}\n"
    site.ssh(f"celery-exec celery-platform move-tasks --from {site.broker} --results {site.backend}", stdin=passwords)
    user = "--user administrator" if site.on_rabbitmq else ""
    passwords += site.secret("rabbitmq_administrator_password") if site.on_rabbitmq else ""
    returned = site.ssh(f"celery-exec celery-platform return-tasks --to {site.broker} --results {site.backend} {user}", stdin=passwords)
    assert returned.splitlines() == ["celery: 1", "mail: 20"]
    site.ssh("sed -i s/queues=celery/queues=celery,mail/ /etc/systemd/system/celery.service; systemctl enable --now celery celerybeat")
    site.wait_for_all_tasks()


def check_other_data(site: Migration) -> None:
    user = "legacy" if site.start == "redis-without-password" else "default"
    replies = site.ssh("redis-cli", stdin=f"AUTH {user} {PASSWORD}\nLLEN newsletter\nSELECT 2\nDBSIZE\n")
    assert replies.split() == ["OK", "2", "OK", "1000"]
    assert not site.on_rabbitmq or site.ssh(BILLING) == "1"


def test_migration_and_rollback_lose_no_task(site: Migration) -> None:
    for step in (prepare, dry_run, migrate, collect_late_tasks):
        step(site)
    print(f"{site.start}, migrated: {site.counts()}, refused while a server restarted: {len(site.lines('/srv/shop/refused'))}")
    go_back(site)
    check_other_data(site)
    counts = site.counts()
    print(f"{site.start}, rolled back: {counts}")
    assert (counts["lost"], counts["run twice"]) == (0, 0)
