"""celery-exec passes arguments unchanged, and finds the same programs as the services."""

from __future__ import annotations

import json
import shlex

from support.nodes import Node

testinfra_hosts = ["ansible://celery_worker"]

ARGUMENTS = [
    *("pa$$word", "Dear ${name}", "$5", "$2b$12$abc", "$", "$$$", "$HOME", "${HOME:-x}", "$\n\n", "--", "--setenv=A=$B", "-n"),
    *("%n", "%%", "100%", "'", '"', "\\", "\\x41\\$", ";", "", " two  words ", "{{ x }}", "*", "~", "a\nb", "é€$😀"),
]


def test_arguments_arrive_unchanged(node: Node) -> None:
    command = ["celery-exec", "python", "-c", "import json, sys; print(json.dumps(sys.argv[1:]))", *ARGUMENTS]

    assert json.loads(node.host.check_output("sh -c %s", shlex.join(command))) == ARGUMENTS


def test_arguments_survive_a_daemon_reload_before_the_start(node: Node) -> None:
    command = ["celery-exec", "python", "-c", "import json, sys; print(json.dumps(sys.argv[1:]))", *ARGUMENTS]
    drop_in = "/run/systemd/system/celery-orders-exec@.service.d"
    reload = r"[Service]\nExecStartPre=+/bin/systemctl daemon-reload\n"
    node.host.check_output(f"mkdir -p {drop_in} && printf '{reload}' > {drop_in}/reload.conf && systemctl daemon-reload")
    try:
        assert json.loads(node.host.check_output("sh -c %s", shlex.join(command))) == ARGUMENTS
    finally:
        node.host.check_output(f"rm -r {drop_in} && systemctl daemon-reload")


def test_services_and_celery_exec_have_the_same_path(node: Node) -> None:
    path = node.host.check_output("celery-exec printenv PATH")

    assert path.split(":")[0].endswith("/venv/bin")
    assert "/usr/local/bin" in path.split(":")
    for unit in ("celery-orders-worker@default", "celery-orders-beat"):
        assert f"PATH={path}" in node.host.check_output(f"cat /proc/{node.process(unit)}/environ").split("\0")
