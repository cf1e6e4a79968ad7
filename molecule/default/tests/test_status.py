"""The status and the timer of a host without monitoring."""

import re

from support.host_checks import broken, local_webhook, status

testinfra_hosts = ["ansible://celery_worker"]

GUARD = "redis-server-disk-guard"
LIST = "/var/lib/apt/lists/test_dists_test-security_main_binary-all_Packages"
FAULTS = (
    f"systemctl disable --now {GUARD} && touch /run/reboot-required && (echo Package: redis-server; echo Version: 99:1) >{LIST} && "
    "mkdir /srv/small && mount -t tmpfs -o size=1M small /srv/small && fallocate -l 950K /srv/small/file"
)
REPAIRS = f"systemctl enable --now {GUARD}; rm /run/reboot-required {LIST}; umount /srv/small; rmdir /srv/small"
ENDING = {"HostServiceFailing", "HostRebootPending", "BrokerUpdatesPending", "HostDiskFilling"}


def test_status_and_timer_report_the_same_faults(node):
    workers = '{"celery_worker_list": [{"name": "undeployed", "queues": ["batch"]}]}'
    with local_webhook(node, release="buster") as messages:
        with broken(node, FAULTS, REPAIRS):
            document, findings = status(node, "-e", workers)
            began = messages()
        ended = messages()

    assert {finding.split()[0] for finding in findings} >= ENDING | {"HostUpgradedInPlace", "ServiceMissing"}
    assert [one["subject"] for one in document["findings"] if one["blocks"]] == [GUARD]
    assert set(re.findall(r"FIRING (\w+)", began)) >= ENDING | {"HostUpgradedInPlace"}
    # The lab's own apt lists may have a real update, or be too old to exclude one.
    assert set(re.findall(r"RESOLVED (\w+)", ended)) >= ENDING - {"BrokerUpdatesPending"}
    assert (began.count(GUARD), ended.count(GUARD)) == (1, 1)
    assert "CheckFailed" not in began


def test_timer_is_enabled_and_sandboxed(node):
    assert node.show("host-checks.timer", "ActiveState", "UnitFileState") == {"ActiveState": "active", "UnitFileState": "enabled"}
    node.host.check_output("systemd-analyze security --threshold=15 host-checks.service")
