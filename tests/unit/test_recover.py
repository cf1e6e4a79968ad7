"""The checks that `recover` runs first. tests/e2e/operations/test_recover.py covers real hosts."""

import subprocess
from contextlib import nullcontext

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.module_utils.host import systemd_units
from ansible_collections.celery_platform.stack.plugins.module_utils.host.text import last_lines
from ansible_collections.celery_platform.stack.plugins.module_utils.sources import repository
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations import recover
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.history_effects import History
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.options import RefusedError

from support import REPOSITORY

TAKEN = 1_798_761_600
NEW = {"applications": {}}
DEPLOYED = {"applications": {"shop": {"current": "a"}}}


@pytest.fixture
def source(tmp_path):
    """Return a directory in a repository that has newer commits, and the earlier commit."""
    (folder := tmp_path / "my shop@100%" / "backend").mkdir(parents=True)
    git = ["git", "-C", folder.parent, "-c", "user.name=Test", "-c", "user.email=test@example.org"]
    subprocess.run([*git, "init", "--quiet"], check=True)
    for version in ("1", "2"):
        (folder / "version").write_text(version)
        subprocess.run([*git, "add", "."], check=True)
        subprocess.run([*git, "commit", "--quiet", "--message", version], check=True)
    return folder, repository.full_commit(folder, "HEAD~")[:12]


def plan(source, commit, listings, queues=None, check=False, runs=(), last=0, lacks=(), others=(), **options):
    hosts = [host for host in listings if not any(host in other["hosts"] for other in others)]
    manifest = {"time": TAKEN, "saved": {}, "applications": {"shop": {"commit": commit, "release": "a"}}}
    manifest |= {"omitted": lacks, "is_incomplete": bool(lacks)}
    return recover.plan(
        {"file": None, "from_source": False, "accept_removed_queues": False} | options,
        file="backup-2027-01-01T000000Z.age",
        decrypted={"manifest": manifest, "queues": queues or {}, "has_all_queues": True},
        applications=[{"name": "shop", "hosts": [*hosts, "web"], "queues": ["default", "mail:eu"]}, *others],
        workers=list(listings),
        listings=listings,
        sources=dict.fromkeys(listings, str(source)),
        histories={"broker": {"runs": runs}},
        recorded=[{"last": last}],
        now=TAKEN + 7200,
        check=check,
    )


def test_lost_application_is_built_from_the_backup_commit_without_changing_the_checkout(source, tmp_path):
    folder, commit = source

    planned = plan(folder, commit, {"a": NEW, "b": NEW})

    version = planned["versions"]["shop"]
    repository.fetch(version["repository"], version["version"], tmp_path / "built")
    assert (tmp_path / "built" / version["subdirectory"] / "version").read_text() == "1"
    assert (folder / "version").read_text() == "2"
    assert (planned["built"], planned["held"]) == (["shop"], ["a", "b"])


def test_commit_that_no_local_branch_has_is_found(source, tmp_path):
    folder, commit = source
    branch = repository.git(folder, "branch", "--show-current")[0].strip()
    repository.git(folder, "checkout", "--quiet", "--detach")
    repository.git(folder, "branch", "--delete", "--force", branch)

    version = plan(folder, commit, {"a": NEW})["versions"]["shop"]

    repository.fetch(version["repository"], version["version"], tmp_path / "built")
    assert (tmp_path / "built/backend/version").read_text() == "1"


def test_rehearsal_checks_the_backup_commit_although_a_host_has_survived(source):
    planned = plan(*source, {"a": DEPLOYED}, check=True)

    assert (planned["built"], planned["versions"]["shop"]["version"][:12]) == (["shop"], source[1])
    assert plan(*source, {"a": DEPLOYED, "b": NEW}, check=True)["built"] == []


def test_incomplete_backup_is_refused_until_the_advice_is_followed(source):
    lacks = ["the dead letters of shop"]

    with pytest.raises(RefusedError, match=r"(?s)is incomplete. It lacks the dead letters of shop.*--file"):
        plan(*source, {"a": NEW}, lacks=lacks)

    assert plan(*source, {"a": NEW}, lacks=lacks, file="named")["built"] == ["shop"]
    assert plan(*source, {"a": NEW}, lacks=lacks, from_source=True)["built"] == ["shop"]


def test_private_files_of_a_local_repository_are_private_in_its_checkout(source, tmp_path):
    folder, commit = source
    url = plan(folder, commit, {"a": NEW})["versions"]["shop"]["repository"]

    assert repository.copies_of([str(folder / "password"), "/etc/password"], url, tmp_path) == [str(tmp_path / "backend/password")]


def test_commit_of_a_surviving_release_is_needed_only_in_check_mode(source):
    listings = {"a": DEPLOYED, "b": NEW}

    planned = plan(source[0], "0" * 12, listings)

    assert (planned["built"], planned["held"]) == ([], ["b"])
    with pytest.raises(RefusedError, match=r"000000000000 is not available: .* does not have it"):
        plan(source[0], "0" * 12, listings, check=True)


@pytest.mark.parametrize(
    ("commit", "cause"), [("", "names no commit"), ("abc-dirty", "differed from the commit abc"), ("abc", "not available")]
)
def test_missing_commit_is_refused_until_the_advice_is_followed(tmp_path, commit, cause):
    with pytest.raises(RefusedError, match=rf"(?s){cause}.*with --from-source"):
        plan(tmp_path, commit, {"a": NEW})

    assert plan(tmp_path, commit, {"a": NEW}, from_source=True)["versions"] == {"shop": {}}


def test_saved_tasks_without_a_queue_are_refused_until_the_advice_is_followed(tmp_path):
    queues = {"shop": {"default": 1, "default:3": 1, "mail:eu": 1, "control:outcomes": 1, "gone": 22}, "removed": {"default": 1}}

    with pytest.raises(RefusedError, match="with --accept-removed-queues") as refusal:
        plan(tmp_path, "", {"a": DEPLOYED}, queues)

    assert str(refusal.value).splitlines()[1:-2] == ["  default of removed, with 1 task", "  gone of shop, with 22 tasks"]
    assert "lacks the queue gone of shop" in plan(tmp_path, "", {"a": DEPLOYED}, queues, accept_removed_queues=True)["text"]


def run(started, release, outcome="succeeded", operation="deploy"):
    return {"started": started, "operation": operation, "application": "", "outcome": outcome, "details": f"--tags x; release {release}"}


BEFORE, AFTER, LATER = "2026-12-31T00:00:00Z", "2027-01-01T01:00:00Z", "2027-01-01T01:30:00Z"


@pytest.mark.parametrize(
    ("later_runs", "is_refused"),
    [
        ([run(AFTER, "b")], True),
        ([run(AFTER, "a")], False),
        ([run(BEFORE, "b") | {"ended": AFTER}], True),
        ([run(AFTER, "b", operation="recover")], False),
        ([run(BEFORE, "b", "interrupted"), run(AFTER, "b")], True),
        ([run(AFTER, "b"), run(LATER, "a", "failed")], True),
        ([run(LATER, "a", operation="rollback"), run(AFTER, "b")], False),
    ],
)
def test_backups_commit_is_refused_if_a_surviving_history_has_a_newer_release(source, later_runs, is_refused):
    runs = [run("2026-12-01T00:00:00Z", "a"), *later_runs]

    with pytest.raises(RefusedError, match=f"tried the release b.*commit {source[1]}") if is_refused else nullcontext():
        assert plan(*source, {"a": NEW}, runs=runs)["built"] == ["shop"]
    assert plan(*source, {"a": NEW}, runs=runs, from_source=True)["built"] == ["shop"]


def test_newer_release_that_a_surviving_application_runs_does_not_prevent_the_recovery_of_another(source):
    listings = {"a": NEW, "blog1": {"applications": {"blog": {"current": "b"}}}}

    planned = plan(*source, listings, runs=[run(AFTER, "a, b")], others=[{"name": "blog", "hosts": ["blog1"], "queues": []}])

    assert planned["versions"]["shop"]["version"][:12] == source[1]


@pytest.mark.parametrize(("is_left_behind", "built"), [(False, []), (True, ["shop"])])
def test_drained_host_passes_on_its_release_unless_a_rollback_has_drained_it(source, is_left_behind, built):
    drained = {"drained": True, "is_left_behind": is_left_behind, "applications": {"shop": {"current": "b"}}}

    assert plan(*source, {"lost": NEW, "drained": drained})["built"] == built


def test_rehearsal_builds_the_release_although_a_host_is_left_behind(source):
    assert plan(*source, {"a": DEPLOYED, "b": DEPLOYED | {"is_left_behind": True}}, check=True)["built"] == ["shop"]


def test_note_of_the_rollback_playbook_is_recognised(tmp_path, monkeypatch):
    tasks = yaml.safe_load((REPOSITORY / "playbooks/operations/rollback.yml").read_text())[-1]["tasks"]
    (drain,) = filter(None, (task.get("celery_platform.stack.celery_drain") for task in tasks))
    monkeypatch.setattr(systemd_units, "DRAINED", tmp_path / "mark")
    assert not systemd_units.is_left_behind()

    (tmp_path / "mark").write_text(f"# {drain['note']}\n")

    assert systemd_units.is_left_behind()


def test_release_that_was_rolled_back_after_the_backup_is_not_kept(source):
    listings = {"lost": NEW, "drained": DEPLOYED | {"is_left_behind": True}}

    with pytest.raises(RefusedError, match="tried the release earlier"):
        plan(*source, listings, runs=[run(AFTER, "earlier", operation="rollback")])


def test_checkout_of_a_shallow_clone_follows_it_when_it_is_deepened(source, tmp_path):
    folder, earlier = source
    clone = tmp_path / "clone"
    repository.git(tmp_path, "clone", "--depth=1", folder.parent.as_uri(), clone)
    repository.fetch(clone.as_uri(), repository.full_commit(clone, "HEAD"), tmp_path / "built")
    repository.git(clone, "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "--allow-empty", "--message=3")
    repository.fetch(clone.as_uri(), repository.full_commit(clone, "HEAD"), tmp_path / "built")
    repository.git(clone, "fetch", "--unshallow")

    repository.fetch(clone.as_uri(), repository.full_commit(clone, earlier), tmp_path / "built")

    assert (tmp_path / "built/backend/version").read_text() == "1"


def test_run_for_one_application_does_not_hide_the_new_release_of_another():
    runs = [run(BEFORE, "shop1, blog1"), run(AFTER, "shop2-py3.13, blog1-py3.13"), run(LATER, "blog1")]

    assert History({"broker": {"runs": runs}}, TAKEN).last_releases(applications=2) == {"shop2", "blog1"}


def test_outdated_backup_is_refused_unless_it_is_named(tmp_path):
    with pytest.raises(RefusedError, match="The last backup was taken 1 h ago"):
        plan(tmp_path, "", {"a": DEPLOYED}, last=TAKEN + 3600)

    assert "taken 2 h ago" in plan(tmp_path, "", {"a": DEPLOYED}, last=TAKEN + 3600, file="named")["text"]
    assert "taken 2 h ago" in plan(tmp_path, "", {"a": DEPLOYED}, last=TAKEN)["text"]


def test_unresponsive_host_is_not_treated_as_lost():
    with pytest.raises(RefusedError, match=r"(?s)b: No route.*c: It is outside this run"):
        recover.require_all_hosts({}, members=["a", "b", "c"], listings={"a": NEW, "b": {"msg": "No route"}})


@pytest.mark.parametrize(
    ("limit", "shown"),
    [
        (11, "one\ntwo\nsix"),
        (9, "(Only the last 2 of 3 lines are shown.)\ntwo\nsix"),
        (7, "(Only the last 2 of 3 lines are shown.)\ntwo\nsix"),
        (6, "(Only the last 1 of 3 lines are shown.)\nsix"),
        (2, "(Only the last 2 of 11 characters are shown.)\nix"),
    ],
)
def test_shortened_output_has_whole_lines_and_the_total(limit, shown):
    assert last_lines("one\ntwo\nsix", limit) == shown
