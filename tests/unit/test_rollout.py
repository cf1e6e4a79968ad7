"""The outcome of a deploy for every combination of three hosts' states and results, and the order in which they switch."""

import itertools
import random
from collections import Counter
from unittest.mock import Mock

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.releases import revision_check
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories.play_hosts import batch_sizes, switch_order
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations import rollout

NAMES = ["host1", "host2", "host3"]
OLD, NEW = "old-py3.13", "new-py3.13"
BROKEN = "shop.mail failed in 9 of 9 runs"
#: The possible outcomes for a host. An `ahead` host got the release in an earlier run, and a `lost` host becomes unreachable.
KINDS = ("switches", "rejects", "keeps", "fails", "lost", "unreachable", "outside", "new", "new rejects", "new fails", "drained", "ahead")


def looped(item, **result):
    return {"ansible_loop_var": "item", "item": item, **result}


class Run:
    """Takes the steps of playbooks/stages/celery.yml and stop.yml, with the results that the module returns."""

    def __init__(self, kinds, batches):
        self.kinds = dict(zip(NAMES, kinds, strict=True))
        self.before = {name: "" if "new" in kind else NEW if kind == "ahead" else OLD for name, kind in self.kinds.items()}
        self.releases, self.activated = dict(self.before), {}
        self.checked = {
            name: {"current": self.before[name], "new_revision": kind != "ahead", "runs_workers": "new" not in kind and kind != "drained"}
            for name, kind in self.kinds.items()
            if kind not in ("unreachable", "outside")
        }
        hostvars = {name: {"__celery_app_checked": self.checked[name]} if name in self.checked else {} for name in NAMES}
        self.order = [name for name in switch_order({"celery_worker": NAMES}, hostvars) if name != "!all"]
        for batch in batches(self.order):
            self.activated |= {name: self.activate(name) for name in batch}
            if any("msg" in result for result in self.activated.values()):
                break
        self.restore = self.plan()["restore"]
        for item in self.restore:
            self.releases[item["host"]] = self.before[item["host"]]
        self.message = self.plan(reverted=[looped(item, current=self.before[item["host"]]) for item in self.restore])["message"]

    def activate(self, name):
        kind = self.kinds[name]
        if kind == "lost":
            return {"unreachable": True, "msg": "Connection closed"}
        self.releases[name] = OLD if kind == "rejects" else NEW
        result = {"current": self.releases[name]}
        if self.releases[name] != self.before[name]:
            result["revert"] = {"previous": self.before[name] and "digest"}
        if "rejects" in kind:
            return result | {"failed": True, "msg": BROKEN, "rejected": NEW, "blamed": True, "unjudged": "new" in kind and {"broken": []}}
        if kind == "keeps":
            return result | {"failed": True, "msg": BROKEN, "kept": True}
        return result | ({"failed": True, "msg": "The test could not be run."} if "fails" in kind else {})

    def plan(self, packed=None, **results):
        facts = {name: {"unreachable": kind == "unreachable"} for name, kind in self.kinds.items() if kind != "outside"}
        results |= {"facts": facts, "packed": packed or {}, "checked": self.checked, "activated": self.activated, "finished": {}}
        return rollout.plan({}, applications={"shop": NAMES}, **results)

    def ran(self, *kinds):
        return [name for name in self.activated if self.kinds[name] in kinds]


@pytest.mark.parametrize(
    "batches", [lambda order: [[name] for name in order], lambda order: [order[:1], order[1:]]], ids=["serial", "canary"]
)
def test_invariants_hold_for_all_combinations(batches):
    for kinds in itertools.product(KINDS, repeat=3):
        run = Run(kinds, batches)
        restored, context = [item["host"] for item in run.restore], (kinds, run.message)
        switched = [name for name, result in run.activated.items() if "revert" in result]
        if any(one["runs_workers"] for one in run.checked.values()):
            assert run.checked[run.order[0]]["runs_workers"], context
        assert set(restored) <= set(switched), context
        if not any("msg" in result for result in run.activated.values()):
            assert (restored, run.message) == ([], ""), context
            continue
        if run.ran("rejects", "new rejects") and not run.ran("keeps"):
            assert sorted(restored) == sorted(switched), context
            assert ("To complete the rollback" in run.message) == ("ahead" in kinds), context
            judges = [item["host"] for item in run.restore if item["unjudged"]]
            assert judges == ([] if run.ran("rejects") else run.ran("switches", "fails")[:1]), context
        else:
            assert set(restored) <= set(run.ran("new fails")), context
        if run.ran("rejects", "new rejects", "keeps"):
            assert run.message.splitlines()[0].endswith(BROKEN), context
        # The message names every host, except hosts that are known to run the common release or to have no release.
        known = {name: run.releases[name] for name in run.checked if name not in run.ran("lost")}
        differing = [name for name, release in known.items() if release] if len({*known.values()} - {""}) > 1 else []
        failed = [name for name, result in run.activated.items() if "msg" in result]
        for name in (*differing, *failed, *restored, *(set(NAMES) - known.keys())):
            assert name in run.message, context


@pytest.mark.parametrize(
    ("kinds", "is_removed"),
    [
        (("new fails", "outside", "outside"), True),
        (("new fails", "unreachable", "new"), True),
        pytest.param(("new fails", "new", "new"), False, id="first deploy"),
        pytest.param(("new fails", "switches", "outside"), False, id="another host runs the release"),
    ],
)
def test_failed_new_host_keeps_only_code_that_other_hosts_run(kinds, is_removed):
    run = Run(kinds, lambda order: [order])
    assert (run.releases["host1"] == "", "deploy --keep-release" in run.message) == (is_removed, is_removed)


def test_host_that_cannot_be_restored_is_named():
    run = Run(("switches", "rejects", "switches"), lambda order: [order])
    one, three = run.restore
    reverted = [looped(one, unreachable=True, msg="No route"), looped(three, failed=True, msg="No space", current=NEW)]
    assert run.plan(reverted=reverted)["message"].splitlines()[1:] == [
        "host1: It could not be rolled back. No route",
        "host3: It could not be rolled back. No space",
        "This run tried to deploy the release new.",
        "The hosts of shop now have these releases: new on host3; old on host2.",
        f"To complete the rollback, run: {rollout.command('rollback')} --application shop",
    ]


def test_releases_of_the_hosts_are_named_with_their_known_commits():
    run = Run(("keeps", "switches", "switches"), lambda order: [[name] for name in order])
    packed = {"host1": {"skipped": True}, "host2": {"id": "new", "commit": "0123456789ab"}}
    assert run.plan(packed)["message"].endswith("these releases: new (commit 0123456789ab) on host1; old on host2, host3.")


def test_automatic_rollback_names_the_tried_and_the_restored_release():
    run = Run(("rejects", "switches", "switches"), lambda order: [[name] for name in order])
    run.checked["host3"] |= {"release": NEW, "commit": "ba9876543210", "running": {"release": OLD, "commit": "0123456789ab"}}
    assert run.plan()["message"].splitlines()[1:] == [
        "This run tried to deploy the release new (commit ba9876543210).",
        "The hosts of shop now have these releases: old (commit 0123456789ab) on host1, host2, host3.",
    ]


def test_repeated_deploy_begins_at_the_host_that_has_failed():
    checks = {"host1": {}, "host2": {"new_revision": True}, "host3": {"untested": True}}
    hostvars = {name: {"__celery_app_checked": check | {"runs_workers": True, "current": OLD}} for name, check in checks.items()}
    assert switch_order({"celery_worker": NAMES}, hostvars) == ["host3", "host2", "host1"]


def fleet_of(sizes):
    """Return the checks of hosts whose names put the hosts of each queue next to each other. All of them also consume `default`."""
    queues = {f"{queue}-{number:02}": [queue, "default"] for queue, size in sizes.items() for number in range(size)}
    return {host: {"__celery_app_checked": {"queues": own, "runs_workers": True, "current": OLD}} for host, own in queues.items()}


def batches_of(hostvars, beats=()):
    groups = {"celery_worker": list(hostvars), "celery_beat": list(beats)}
    order = iter(switch_order(groups, hostvars))
    return [list(itertools.islice(order, size)) for size in batch_sizes(groups, hostvars)]


@pytest.mark.parametrize("seed", range(30))
def test_default_batch_has_at_most_a_quarter_of_the_running_hosts_of_a_queue(seed):
    generator = random.Random(seed)
    checks = {
        f"host{number}": {
            "application": generator.choice(("shop", "blog")),
            "queues": generator.sample(("default", "mail", "pay", "pdf"), generator.randint(0, 3)),
            "runs_workers": generator.random() < 0.8,
            "new_revision": generator.random() < 0.5,
        }
        for number in range(generator.randint(8, 60))
    }

    def consumers(hosts):
        running = [checks[host] for host in hosts if checks[host]["runs_workers"]]
        return Counter((check["application"], queue) for check in running for queue in check["queues"])

    batches = batches_of({host: {"__celery_app_checked": check} for host, check in checks.items()})

    assert sorted(itertools.chain(*batches)) == sorted(checks)
    for batch in batches:
        assert len(batch) <= len(checks) // 4
        assert all(count <= max(consumers(checks)[queue] // 4, 1) for queue, count in consumers(batch).items())


@pytest.mark.parametrize(
    ("sizes", "expected"),
    [({"mail": 7}, [1] * 7), ({"mail": 30}, [1, 7, 7, 7, 7, 1]), ({"mail": 4, "pay": 4, "pdf": 4}, [1, 3, 3, 3, 2])],
)
def test_default_batches_are_one_host_and_then_a_quarter_of_the_hosts(sizes, expected):
    assert list(map(len, batches_of(fleet_of(sizes)))) == expected


def test_beat_and_new_hosts_switch_after_all_workers():
    others = {"beat": {"__celery_app_checked": {"current": OLD}}, "added": {"__celery_app_checked": {"queues": ["mail"]}}}

    assert batches_of(fleet_of({"mail": 7}) | others)[7:] == [["beat", "added"]]


def test_first_host_of_each_queue_switches_before_its_other_hosts():
    batches = batches_of(fleet_of({"api": 2, "shop": 24}))

    assert batches[:2] == [["api-00"], ["api-01", "shop-00"]]
    assert len(batches[2]) == 6


def test_first_host_of_each_application_switches_before_its_other_hosts():
    check = {"application": "billing", "runs_workers": True, "current": OLD}
    billing = {f"billing-{queue}": {"__celery_app_checked": check | {"queues": [queue]}} for queue in ("mail", "pay", "pdf")}

    batches = batches_of(fleet_of({"api": 1, "web": 12}) | billing)

    assert batches[:2] == [["api-00"], ["billing-mail", "web-00"]]


def test_redundant_beats_switch_one_at_a_time():
    beats = {name: {"__celery_app_checked": {"current": OLD}} for name in ("beat1", "beat2")}

    assert batches_of(fleet_of({"mail": 6}) | beats, beats)[6:] == [["beat1"], ["beat2"]]


@pytest.mark.parametrize(("is_drained", "expected"), [(False, ["celery-shop-companion@web.service"]), (True, [])])
def test_check_reports_the_companions_that_a_host_runs(monkeypatch, is_drained, expected):
    monkeypatch.setattr(revision_check, "is_drained", lambda: is_drained)
    revisions = Mock(running_units=lambda: ["celery-shop-worker@default.service", "celery-shop-companion@web.service"])

    assert revision_check.RevisionCheck(Mock(), Mock(), revisions).running_companions() == expected


def test_hosts_of_a_companion_switch_one_at_a_time():
    hostvars = fleet_of({"mail": 9})
    for host in ("mail-07", "mail-08"):
        hostvars[host]["__celery_app_checked"]["companions"] = ["celery-shop-companion@web.service"]

    assert batches_of(hostvars)[-2:] == [["mail-07"], ["mail-08"]]


@pytest.mark.parametrize(
    ("mail", "pay", "expected"),
    [
        (1, 1, [1]),
        ("50%", "50%", ["50%"]),
        ([1, "100%"], [1, "100%"], [1, "100%"]),
        ([], None, [1, 2, 2, 2, 1]),
        (None, 1, [1]),
        ("100%", None, [1]),
        (2, 4, [1]),
    ],
)
def test_fixed_batch_sizes_apply_only_if_all_switching_hosts_have_them(mail, pay, expected):
    hostvars = fleet_of({"mail": 4, "pay": 4})
    for host, variables in hostvars.items():
        serial = mail if host.startswith("mail") else pay
        if serial is not None:
            variables["celery_app_deploy_serial"] = serial

    assert batch_sizes({"celery_worker": list(hostvars)}, hostvars | {"a-broker": {}}) == expected


def test_hosts_of_another_application_do_not_enlarge_the_batches_of_a_rollback():
    skipped = {f"blog{number}": {"__celery_app_checked": {"skipped": True}} for number in range(8)}

    batches = batches_of(fleet_of({"mail": 2, "pay": 2}) | skipped)

    assert [len(set(batch) - set(skipped)) for batch in batches[:4]] == [1, 1, 1, 1]


@pytest.mark.parametrize("sizes", [{"mail": 2, "reports": 5}, {"mail": 12}])
def test_small_or_uniform_fleet_switches_by_name(sizes):
    hostvars = fleet_of(sizes)
    assert switch_order({"celery_worker": list(hostvars)[::-1]}, hostvars) == sorted(hostvars)


def test_rejection_restores_no_host_of_another_application():
    run = Run(("switches", "rejects", "switches"), lambda order: [order])
    results = {"facts": {}, "packed": {}, "checked": run.checked, "activated": run.activated, "finished": {}}
    plan = rollout.plan({}, applications={"shop": NAMES[:2], "blog": NAMES[2:]}, **results)
    assert [item["host"] for item in plan["restore"]] == ["host1"]
