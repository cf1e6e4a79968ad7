"""The guard for stored data on a host with RabbitMQ, from the refusal to `make discard`."""

from __future__ import annotations

import pytest

from support.operated_site import HOST, WITHOUT_BATCH, OperatedSite

pytestmark = pytest.mark.nightly


@pytest.fixture
def site(tmp_path):
    site = OperatedSite(tmp_path, "rabbitmq")
    try:
        site.set_lab("started")
        yield site
    finally:
        site.set_lab("absent")


def test_changes_that_strand_tasks_in_rabbitmq_are_refused(site):
    site.settings["celery_app_settings"] = {"encryption": "migrate"}
    site.edit()
    site.write_release("r0")
    site.type("site.yml")
    site.client("send", 0)
    assert site.client("dead_letters", ["failing-0"], 120) == {"failing-0": ["failing-0"]}
    site.type(f"drain HOST={HOST}")
    site.client("send", 1)
    site.type("status")

    everything = "2 scheduled tasks|2 queued tasks|1 dead letter"
    for changes, said in (
        (WITHOUT_BATCH, "no longer contains batch. Affected: 1 dead letter, 1 queued task, 2 scheduled tasks"),
        ({"celery_app_name": "store"}, rf"\(celery_app_name\). Affected: (({everything}), ){{3}}\d+ results"),
        ({"celery_app_encryption_keys": [], "celery_app_settings": {}}, f"no longer contains the key .* Affected: (({everything}), ){{3}}"),
        ({"celery_broker": "redis"}, "from rabbitmq to redis. Affected: .*move-broker"),
    ):
        site.edit(**changes)
        site.type("site.yml", refused=said)
    site.edit()
    site.write_release("r1", "task")
    site.type("site.yml", refused="does not define the tasks fragile. Affected: 1 dead letter, 1 queued task")
    site.write_release("r0")

    site.ssh("systemctl stop rabbitmq-server")
    site.edit(**WITHOUT_BATCH)
    site.type("site.yml", refused="the tasks cannot be counted")
    site.ssh("systemctl start rabbitmq-server")

    site.type("""site.yml -e '{"site_abandon_data": ["shop"]}'""")
    site.type("status", refused="shop has 1 queued task for the queue batch")
    site.type("discard", refused="Nothing was deleted")
    site.type("discard SURE=yes", refused="Deleted 1 queued task.*cannot resolve.*2 scheduled tasks")

    # Declaring the queue again makes the remaining tasks readable.
    site.edit()
    site.type("site.yml")
    site.type(f"undrain HOST={HOST}")
    site.type("status")
    assert site.client("results", ["now-1"], 120) == {"now-1": ["SUCCESS", ["now-1", "r0"]]}
