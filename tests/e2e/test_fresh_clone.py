"""The README's `make deploy` in a fresh clone, and the changes that replace its application, its hosts or the whole site."""

import json
import re
import shutil

import pytest

from support.controller import Controller
from support.released_site import borrow_environment, run

PART = re.compile(r"^(\S.*?\S) +(?:\d+ min )?\d+ s(?:   \d+ changed)?$", re.MULTILINE)
#: The further secrets that three hosts with failover need.
SECRETS = ("pki_ca_passphrase", "redis_replication_password", "redis_sentinel_password")
HOSTS = """
all:
  children:
    lab:
      hosts:
        quickstart: {lab_host_number: 11}
        second: {lab_host_number: 12}
        third: {lab_host_number: 13}
    redis: {children: {lab: }}
    redis_sentinel: {children: {lab: }}
    celery_worker: {children: {lab: }}
    celery_beat: {hosts: {quickstart: , second: }}
    pki: {children: {lab: }}
"""


def deploy(site, *arguments):
    """Run `make deploy` on a terminal, and return the text that remains on the screen."""
    output = run("script", "-qec", " ".join(["make deploy", *arguments]), "/dev/null", cwd=site.folder)
    shown = "\n".join(line.split("\x1b[K")[-1] for line in re.sub(r"\x1b\[[0-9;]*m", "", output).split("\n"))
    print(shown)
    assert re.search(r"^Deployed in (\d+ min )?\d+ s\.", shown, re.MULTILINE)
    assert "Next steps:" in shown
    assert "exec celery call TASK" in shown
    assert not re.search(r"TASK \[|\w+Warning: ", shown)
    return shown


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A deployed clone, with a snapshot and a backup in which the host is drained and the tasks `ids` are queued."""
    folder = tmp_path_factory.mktemp("fresh")
    site = Controller(folder / "clone")
    run("age-keygen", "-o", folder / "key")
    settings = {
        "recipients": run("age-keygen", "-y", folder / "key").split(),
        "identity": f"{folder}/key",
        "directory": f"{folder}/backups",
    }
    (folder / "backups.json").write_text(json.dumps({f"redis_backup_{name}": value for name, value in settings.items()}))
    try:
        site.first_output = deploy(site)
        site.type("drain HOST=quickstart")
        site.ids = site.send_tasks()
        site.type("backup ARGS=-e@../backups.json")
        site.type("lab-snapshot")
        yield site
    finally:
        if site.folder.exists():
            site.type("destroy")


def test_first_deploy_shows_its_progress_and_runs_tasks(site):
    assert "[WARNING]" not in site.first_output
    assert "Install the new application revision" in PART.findall(site.first_output)
    assert re.findall(r"^│ (\w+) +│ 20 +│ 20 +│ 0 ", site.first_output, re.MULTILINE) == ["critical", "default", "batch"]
    assert (site.folder / ".lab/inventories-quickstart/deploy.log").stat().st_mode & 0o777 == 0o600


def test_snapshot_restores_a_broken_lab_with_its_tasks(site):
    site.type("ssh", "systemctl stop redis-server && rm -r /var/lib/redis /etc/celery /opt/celery\n")

    site.type("lab-restore")

    site.type("undrain HOST=quickstart")
    site.see_their_results(site.ids)
    assert not re.search(r"[1-9]\d* changed", site.type("deploy"))


@pytest.mark.nightly
def test_another_application_replaces_the_example_only_if_its_data_is_abandoned(site):
    library = "-e@molecule/default/tests/library.yml"
    site.type("undrain HOST=quickstart")
    with pytest.raises(AssertionError, match=r"(?s)orders: The inventory no longer has an application.*Affected:.*\d\d\s+results"):
        site.type(f"deploy ARGS={library}")

    shown = deploy(site, "ABANDON=orders", f"ARGS={library}")

    ignored_setting, removed_files, removed_user = re.findall(r"^\[WARNING\]: (.*)", shown, re.MULTILINE)
    assert "accept_content does not apply" in ignored_setting
    assert removed_files.startswith("Removed from quickstart: ")
    assert removed_user.endswith("no longer in the inventory: orders")
    assert re.search(r"^default: \d+ ms$", shown, re.MULTILINE)
    assert re.search(r"^library runs .*release ", shown, re.MULTILINE)


def test_one_host_grows_to_three_and_keeps_its_tasks(site):
    site.type("lab-restore")
    inventory = site.folder / "inventories/quickstart"
    (inventory / "hosts.yml").write_text(HOSTS)
    with (inventory / "group_vars/all/main.yml").open("a") as file:
        file.writelines(f'{name}: "{{{{ vault_{name} }}}}"\n' for name in SECRETS)
    with (inventory / "group_vars/all/vault.yml.example").open("a") as file:
        file.writelines(f"vault_{name}:\n" for name in SECRETS)

    site.type("deploy")

    site.see_their_results(site.ids, "ssh HOST=second")
    site.type("undrain HOST=quickstart")
    assert "master of 2 replicas" in site.type("status ARGS=--extra-vars=status_all=true")


@pytest.mark.nightly
@pytest.mark.promise("All hosts and the controller are lost")
def test_lost_site_is_restored_from_the_repository_and_a_backup(site):
    site.type("destroy")
    shutil.rmtree(site.folder)
    (earlier,) = site.folder.parent.glob("backups/backup-*")
    new = Controller(site.folder.with_name("new"))
    borrow_environment(new.folder)
    try:
        new.type("deploy")
        # The cron job must not save the new, empty site before anybody restores it.
        with pytest.raises(AssertionError, match="has lost its data"):
            new.type("backup ARGS=-e@../backups.json")
        new.type("drain HOST=quickstart")
        new_ids = new.send_tasks()

        assert str(earlier) in new.type("restore ARGS=-e@../backups.json")

        run(".venv/bin/celery-stack", "-e", "quickstart", "dead-letters", "replay", "--all", "--reason=restored", "--yes", cwd=new.folder)
        new.type("undrain HOST=quickstart")
        new.see_their_results(site.ids)
        new.see_their_results(new_ids)
    finally:
        new.type("destroy")
