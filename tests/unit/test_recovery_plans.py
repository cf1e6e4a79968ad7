"""The decisions of a restore."""

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.formats.text import PURGED_LINE, REPLAYED_LINE, TASKS_LINE
from ansible_collections.celery_platform.stack.plugins.module_utils.host.audit_log import Store
from ansible_collections.celery_platform.stack.plugins.module_utils.remote import commands
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations import backup, restore
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.options import RefusedError

MASTER = {"rank": 1, "replicas": 0}
STORAGE = {"losses": [], "now": 100, "deployment": "", "folder": "/backups", "persistent": True, "uploads": False}


def run(operation, started="2027-01-02T00:00:00Z", **effect):
    return {"operation": operation, "application": "shop", "started": started, "outcome": "succeeded", **effect}


def plan(runs=(), live="", roles=None, dead_letters=False, on_rabbitmq=(), saved_broker="redis", redis=("a",), record=None, id_="old"):
    saved = {"broker": saved_broker, "runs": {}, "pauses": {"mail": {}, "batch": {}}}
    manifest = {"time": 1_798_761_600, "data": {"redis": id_}, "applications": {"shop": saved}, "saved": {"shop": {"queued": 1}}}
    return restore.plan(
        {"application": None, "dead_letters": dead_letters},
        file="backup",
        decrypted={"manifest": manifest, "files": [restore.REDIS_FILE]},
        roles=roles or {"a": MASTER},
        answers={"a": {"live": {"redis": {"0": live}}, "runs": runs, "record": record}},
        groups={"redis": redis, "celery_worker": ["a"]},
        applications=[{"name": "shop", "hosts": ["a"], "queues": ["mail", "batch"]}],
        on_rabbitmq=on_rabbitmq,
        now=0,
    )


def test_restore_applies_revokes_and_pauses_from_the_history():
    runs = [run("revoke", "2026-01-01T00:00:00Z", revoked=["before"]), run("revoke", revoked=["one"]), run("resume", resumed=["mail"])]
    runs += [run("dead-letters purge", purged=["x", "y"]), run("revoke", application="library", revoked=["foreign"])]

    found = plan(runs)

    assert (found["selection"]["revoked"], found["selection"]["purged"]) == ({"shop": ["one"]}, {"shop": ["x", "y"]})
    assert (found["pauses"], found["selection"]["reschedule"]) == ({"shop": ["batch"]}, True)
    assert plan([*runs, run("pause", "2027-01-03T00:00:00Z", paused={"mail": {}})])["pauses"] == {"shop": ["batch", "mail"]}
    assert plan([])["pauses"] == {"shop": ["mail", "batch"]}
    intact = plan(runs, live="old")
    assert (intact["pauses"], intact["selection"]["reschedule"]) == ({}, False)


def test_restore_applies_the_history_format_of_0_10_0():
    def old(operation, details, outcome="succeeded"):
        return {"operation": operation, "details": details, "started": "2027-01-02T00:00:00Z", "outcome": outcome}

    runs = [old("revoke", f"shop: one. {TASKS_LINE}1 mail"), old("revoke", "shop: two --terminate"), old("revoke", "library: foreign")]
    runs += [old("revoke", "shop: refused", "failed"), old("resume", "shop: mail"), old("resume", "shop: batch")]

    found = plan([*runs, old("pause", "shop: batch. Reason: an import")])

    assert (found["selection"]["revoked"], found["pauses"]) == ({"shop": ["one", "two"]}, {"shop": ["batch"]})


@pytest.mark.parametrize(
    ("drained", "runs", "is_automatic", "is_made_up"),
    [
        ("ab", [], False, True),
        ("", [], False, False),
        ("a", [], False, False),
        ("ab", [run("undrain")], False, False),
        ("ab", [], True, False),
    ],
)
def test_overdue_periodic_task_is_made_up_only_if_all_beats_have_been_drained_since_the_backup(drained, runs, is_automatic, is_made_up):
    answers = {host: {"live": {"redis": {"0": ""}}, "drained": host in drained, "runs": runs} for host in "ab"}
    site = {"roles": {"a": MASTER}, "answers": answers, "groups": {"redis": ["a"], "celery_beat": ["a", "b"]}}
    site["applications"] = [{"name": "shop", "hosts": ["a", "b"], "queues": []}]
    planned = backup.plan({}, **site, **STORAGE, is_automatic=is_automatic)
    saved = {"broker": "redis", "commit": "", "pauses": {}, "runs": {"billing": [50, 150], "monthly": [60, 900]}}
    results = {"redis": {"a": {"saved": {}}}, "rabbitmq": {}, "redis_path": ""}
    results["described"] = {host: {"described": saved, "problems": [], "parts": {}, "saved": {}} for host in "ab"}
    manifest = backup.combine({}, planned=planned, data={"redis": "old"}, applications=site["applications"], **results)["manifest"]
    decrypted = {"manifest": manifest, "files": [restore.REDIS_FILE]}
    options = {"application": None, "dead_letters": False}

    found = restore.plan(options, **site, file="backup", decrypted=decrypted, on_rabbitmq=[], now=200)

    assert list(found["jobs"]["b"]["runs"]) == (["billing", "monthly"] if is_made_up else ["monthly"])
    assert found["selection"]["running_beats"] == ([] if is_made_up else ["shop"])
    facts = {"file": "backup", "others": [], "queues": {}, "manifest": manifest, "applications": [], "now": 200, "check": True}
    report = restore.report(options, planned=found, loaded={}, restored={}, **facts)
    assert ("does not make them up: billing." in report["text"]) != is_made_up


def test_backup_takes_the_release_from_a_host_that_no_rollback_has_drained():
    answers = {host: {"live": {"redis": {"0": ""}}, "drained": True, "is_left_behind": host == "a"} for host in "ab"}
    site = {"roles": {"a": MASTER}, "answers": answers, "groups": {"redis": ["a"], "celery_worker": ["a", "b"]}}

    assert backup.plan({}, **site, **STORAGE, applications=[{"name": "shop", "hosts": ["a", "b"]}])["applications"] == {"b": "shop"}


def test_backup_names_no_commit_if_only_a_host_that_a_rollback_has_drained_answers():
    site = {"roles": {"a": MASTER}, "groups": {"redis": ["a"], "celery_worker": ["a", "lost"]}}
    site["answers"] = {"a": {"live": {"redis": {"0": ""}}, "is_left_behind": True}}
    applications = [{"name": "shop", "hosts": ["a", "lost"]}]
    planned = backup.plan({}, **site, **STORAGE, applications=applications)
    saved = {"broker": "redis", "commit": "rejected", "release": "b", "pauses": {}, "runs": {}}
    results = {"redis": {"a": {"saved": {}}}, "rabbitmq": {}, "redis_path": ""}
    results["described"] = {"a": {"described": saved, "problems": [], "parts": {}, "saved": {}}}

    manifest = backup.combine({}, planned=planned, data={}, applications=applications, **results)["manifest"]

    assert manifest["applications"]["shop"] == saved | {"commit": "", "release": ""}


def test_beat_outside_the_inventory_does_not_count_as_drained():
    site = {"roles": {"a": MASTER}, "answers": {"a": {"drained": True}}, "groups": {"redis": ["a"], "celery_worker": ["a"]}}

    assert backup.plan({}, **site, **STORAGE, applications=[{"name": "shop", "hosts": ["a"]}])["drained_beats"] == []


def test_backup_without_an_id_restores_schedules_and_pauses_to_an_emptied_redis():
    assert plan(live="", id_="")["selection"]["reschedule"]


def test_loss_of_only_the_results_restores_no_countdown_or_pause():
    found = plan(live="old", record={"time": 1, "brokers": {"redis": {"id": "old", "places": ["0", "1"]}}})

    assert (found["pauses"], found["selection"]["reschedule"]) == ({}, False)
    assert found["selection"]["lost_databases"] == {"0": False, "1": True}
    assert found["selection"]["applications"] == ["shop"]


@pytest.mark.parametrize(("live", "has_lost_results"), [({"0": "old"}, True), ({"1": "old"}, False), (None, False)])
def test_restore_of_rabbitmq_detects_whether_redis_has_lost_the_results(live, has_lost_results):
    record = {"time": 1, "brokers": {"redis": {"id": "old", "places": ["0", "1"]}}}
    files = ["shop.jsonl", restore.REDIS_FILE] if live else ["shop.jsonl"]

    found = restore.plan(
        {"application": None, "dead_letters": False},
        file="backup",
        decrypted={"manifest": {"time": 1, "data": {"redis": "old"}}, "files": files},
        roles={"a": MASTER},
        answers={"a": {"live": {"redis": live or {}}, "record": record}},
        groups={"redis": ["a"], "celery_worker": ["a"]},
        applications=[{"name": "shop", "hosts": ["a"], "queues": []}],
        on_rabbitmq=[],
        now=0,
    )

    assert found["jobs"]["a"]["request"]["has_lost_results"] is has_lost_results
    assert found.get("selection", {}).get("has_lost_results", False) is has_lost_results


@pytest.mark.parametrize(("program", "revoked"), [("true", ["one"]), ("false", [])])
def test_restore_honours_only_successful_revokes(tmp_path, program, revoked):
    audit = {"directory": str(tmp_path), "record": run("revoke") | {"id": "1"}, "application": "shop", "effect": {"revoked": ["one"]}}
    commands.run([program], audit)

    assert plan(Store(str(tmp_path)).history_with_purges())["selection"]["revoked"] == {"shop": revoked}


@pytest.mark.parametrize(("runs", "is_warned"), [([], True), ([run("deploy", started="2026-01-01T00:00:00Z")], False)])
def test_restore_warns_if_revokes_may_be_missing_from_the_history(runs, is_warned):
    loaded = {"a": {"added": {"scheduled": 1}, "omitted": {}}}
    facts = {"file": "backup", "others": [], "queues": {}, "manifest": {"saved": {}}, "applications": [], "now": 0, "check": True}

    report = restore.report({"application": None, "dead_letters": False}, planned=plan(runs), loaded=loaded, restored=loaded, **facts)

    assert ("cannot know what was revoked" in report["text"]) == is_warned


def test_failed_restore_does_not_say_that_the_backup_has_nothing_to_add():
    loaded, restored = {"a": {"added": {}, "omitted": {}}}, {"a": {"msg": "the queue batch cannot be paused"}}
    planned = plan() | {"rabbitmq": "a"}
    facts = {"file": "backup", "others": [], "queues": {}, "manifest": {"saved": {}}, "applications": [], "now": 0, "check": False}

    report = restore.report({"application": None, "dead_letters": False}, planned=planned, loaded=loaded, restored=restored, **facts)

    assert "nothing to add" not in report["text"]
    assert "deploy --keep-release" in report["error"]


@pytest.mark.parametrize(
    ("result", "options", "ids"),
    [
        ({"added": {}, "omitted": {}}, {}, {"redis": "old"}),
        ({"msg": "Redis is full"}, {}, {}),
        ({"added": {}, "omitted": {}}, {"dead_letters": True}, {}),
        ({"added": {}, "omitted": {}}, {"application": "shop"}, {}),
    ],
)
def test_only_a_complete_restore_clears_the_data_loss_state(result, options, ids):
    manifest = {"saved": {}, "data": {"redis": "old"}}
    facts = {
        "file": "backup",
        "others": [],
        "queues": {},
        "manifest": manifest,
        "applications": [{"name": "a"}, {"name": "b"}],
        "now": 0,
        "check": False,
    }
    options = {"application": None, "dead_letters": False} | options

    report = restore.report(options, planned=plan(), loaded={"a": result}, restored={"a": result}, **facts)

    assert report["restored"] == ids


@pytest.mark.parametrize(("live", "is_lost"), [({"*": "old", "shop": "old"}, False), ({"*": "old"}, True)])
def test_countdowns_of_rabbitmq_are_restored_only_if_their_vhost_is_lost(live, is_lost):
    record = {"time": 1, "brokers": {"rabbitmq": {"id": "old", "places": ["shop"]}}}

    found = restore.plan(
        {"application": None, "dead_letters": False},
        file="backup",
        decrypted={"manifest": {"time": 100, "data": {"rabbitmq": "old"}}, "files": ["shop.jsonl"]},
        roles={},
        answers={"a": {"live": {"rabbitmq": live}, "record": record}},
        groups={"rabbitmq": ["a"], "celery_worker": ["a"]},
        applications=[{"name": "shop", "hosts": ["a"], "queues": ["mail"]}],
        on_rabbitmq=["shop"],
        now=0,
    )

    situation = found["jobs"]["a"]["request"]["situation"]
    assert (situation["is_lost"], situation["taken"]) == (is_lost, 100)


def test_report_ends_with_the_commands_for_the_review():
    loaded = {"a": {"added": {"restored": 2, "doubtful": 1}, "omitted": {}}}
    facts = {"file": "backup", "others": [], "queues": {}, "manifest": {"saved": {}}, "applications": [], "now": 0, "check": False}

    report = restore.report({"application": None, "dead_letters": False}, planned=plan(), loaded=loaded, restored={"a": {}}, **facts)

    assert "Restored 2 tasks to review, 0 scheduled, 1 dead letters" in report["text"]
    assert report["text"].endswith("dead-letters replay --all --reason restored")


def test_repeated_restore_still_prints_the_review_command():
    loaded = {"a": {"added": {}, "omitted": {"present": 5}}}
    facts = {"file": "backup", "others": [], "queues": {}, "manifest": {"saved": {}}, "applications": [], "now": 0, "check": False}

    report = restore.report({"application": None, "dead_letters": False}, planned=plan(), loaded=loaded, restored={"a": {}}, **facts)

    assert report["text"].endswith("dead-letters list --reason restored")


def test_report_names_the_queues_that_the_inventory_lacks():
    loaded = {"a": {"added": {"restored": 3}, "omitted": {}, "queues": {"shop": {"gone": 2, "mail": 1}, "foreign": {"other": 1}}}}
    facts = {"file": "backup", "others": [], "queues": {}, "manifest": {"saved": {}}, "now": 0, "check": False}
    facts["applications"] = [{"name": "shop", "queues": ["mail"]}]

    report = restore.report({"application": None, "dead_letters": False}, planned=plan(), loaded=loaded, restored={"a": {}}, **facts)

    assert [line.partition(" in this")[0] for line in report["text"].splitlines() if "lacks" in line] == [
        "WARNING: The inventory lacks the queue gone of shop, with 2 tasks"
    ]


@pytest.mark.parametrize(("line", "effect", "status"), [(PURGED_LINE, "purged", 0), (REPLAYED_LINE, "replayed", 1)])
def test_restore_skips_dead_letters_that_were_already_replayed_or_purged(tmp_path, line, effect, status):
    audit = {"directory": str(tmp_path), "record": run("dead-letters") | {"id": "1"}, "application": "shop"}

    result = commands.run(["sh", "-c", f"""echo '{line}["a", "b", "c"]' >&2; exit {status}"""], audit)

    assert result["stderr"] == ""
    assert plan(Store(str(tmp_path)).history_with_purges())["selection"][effect] == {"shop": ["a", "b", "c"]}


def test_tasks_of_redis_are_refused_after_a_change_to_rabbitmq():
    assert "move-broker" in plan(on_rabbitmq=["shop"])["selection"]["refusals"]["shop"]
    assert plan(on_rabbitmq=["shop"], saved_broker="rabbitmq")["selection"]["refusals"] == {}
    with pytest.raises(RefusedError, match="shop now uses RabbitMQ"):
        plan(on_rabbitmq=["shop"], redis=())


@pytest.mark.parametrize(("roles", "error"), [({"a": MASTER, "b": MASTER}, "Several hosts"), ({"a": {"msg": "refused"}}, "a: refused")])
def test_restore_needs_exactly_one_master(roles, error):
    with pytest.raises(RefusedError, match=error):
        plan(roles=roles)
