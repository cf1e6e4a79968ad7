"""The installed logrotate rule runs while the worker logs a stream of tasks."""

import re
import subprocess
from collections import Counter

import pytest

from support.waiting import wait_for

testinfra_hosts = ["ansible://celery_worker"]

DIRECTORY = "/var/log/celery/shop"
LOG = f"{DIRECTORY}/default.log"
#: From the second rotation on, logrotate also compresses a file.
ROTATIONS = 3
#: Each task logs these lines. The worker's main process writes the first, and a pool process the others.
LINES = (r"\[(ID)\] received", r"\] Registered (ID)", r"\[(ID)\] succeeded")
#: Sends tasks until its standard input is closed, and prints their IDs.
PRODUCER = """
import select, sys, uuid
from celery_platform.worker import app
for number in range(5000):
    id = f"rotation-{uuid.uuid4()}"
    app.send_task("accounts.tasks.register", [id], task_id=id)
    print(id)
    if select.select([sys.stdin], [], [], 0.02)[0]:
        break
"""


@pytest.fixture
def _restore_logs(node):
    """Append the rotated files to the current logs afterwards, because other tests look for earlier lines there."""
    yield
    node.host.check_output(
        f'find {DIRECTORY} -name "*.log-[0-9]*" | while read -r file; do zcat -f "$file" >> "${{file%.log-*}}.log" && rm "$file"; done'
    )


@pytest.mark.promise("Logs are rotated")
@pytest.mark.usefixtures("_restore_logs")
def test_rotation_under_load_loses_no_line_and_restarts_no_service(node):
    def processes():
        return [node.show(unit, "MainPID", "NRestarts") for unit in ("celery-shop-worker@default", "celery-shop-beat")]

    def wait_for_new_lines():
        start = node.host.file(LOG).size
        command = "tail --bytes=+%s %s | grep --quiet 'Registered rotation-'"
        wait_for("a task in the current log", lambda: node.host.run(command, str(start + 1), LOG).succeeded, seconds=60)

    def logged():
        text = node.host.check_output(f"zcat -f {LOG}*")
        return [Counter(re.findall(line.replace("ID", "rotation-[0-9a-f-]{36}"), text)) for line in LINES]

    before = processes()
    command = node.ssh("celery-exec", "python", "-c", PRODUCER)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as producer:
        for _ in range(ROTATIONS):
            wait_for_new_lines()
            # The rotated files are named by the second.
            node.host.check_output("sleep 1 && logrotate --force /etc/logrotate.d/celery-shop")
        wait_for_new_lines()
        sent = producer.communicate(timeout=60)[0].split()
    assert producer.returncode == 0

    def missing():
        return {line: absent for line, counts in zip(LINES, logged(), strict=True) if (absent := len(set(sent) - set(counts)))}

    wait_for("every line of every task", lambda: not missing(), why=lambda: f"Missing of {len(sent)} tasks: {missing()}")
    assert {counts[id] for counts in logged() for id in sent} == {1}
    assert node.host.run(f"zgrep --quiet %s {LOG}-*.gz", sent[0]).succeeded
    assert processes() == before
    assert "0" not in [unit["MainPID"] for unit in before]
