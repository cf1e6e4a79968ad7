"""The module `_probes`, which runs all of the preflight's probes in one process."""

import json
import os
import re
import subprocess

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.modules._probes import implementation, secrets_in

from support import REPOSITORY
from support.brokers import running_rabbitmq
from support.modules import module_command
from support.sites import free_port


def run(**probes):
    calls = {name: {"module": module, "arguments": arguments} for name, (module, arguments) in probes.items()}
    given = json.dumps({"ANSIBLE_MODULE_ARGS": {"probes": json.dumps(calls)}})
    return subprocess.run(module_command("_probes"), input=given, capture_output=True, text=True).stdout


def test_every_probe_that_a_role_uses_is_registered():
    rules = [yaml.safe_load(file.read_text()) for file in REPOSITORY.glob("roles/*/meta/rules.yml")]
    modules = {probe["module"] for role in rules for probe in role.get("probes", ())}
    assert len(modules) > 1
    assert all(implementation(module).ARGUMENTS for module in modules)


def test_secret_is_masked_only_in_its_own_probe(tmp_path):
    node = ("rabbitmq_info", {"node": f"{tmp_path.name}@localhost", "cookie": tmp_path.name, "cookie_file": f"{tmp_path}/none"})
    found = json.loads(run(node=node, host=("probe_host", {"paths": [str(tmp_path)]})))["found"]
    assert found["node"]["node"] == "********@localhost"
    assert found["host"]["paths"] == [str(tmp_path)]


def test_secrets_are_found_in_nested_options():
    specification = {"servers": {"options": {"passwords": {"no_log": True}, "user": {}}}, "unset": {"no_log": True}}

    assert list(secrets_in(specification, {"servers": [{"passwords": ["old", "", "new"], "user": "redis"}]})) == ["old", "new"]


def test_secret_is_not_in_the_result_of_a_failure(tmp_path):
    output = run(node=("rabbitmq_info", {"node": "rabbit@localhost", "cookie": "the-cookie", "cookie_file": str(tmp_path)}))
    result = json.loads(output)
    # The controller removes this list, and masks its values.
    assert "the-cookie" in result.pop("_ansible_new_secrets")
    assert "Cannot read the Erlang cookie" in result["msg"]
    assert "the-cookie" not in str(result)


def test_argument_of_the_wrong_type_does_not_stop_other_probes():
    result = json.loads(run(bad=("probe_host", {"disks": [{"path": "/", "needed_mb": "many"}]}), good=("probe_host", {"paths": ["/"]})))
    assert "needed_mb" in result["unmade"]["bad"]
    assert list(result["found"]) == ["good"]


@pytest.mark.slow
@pytest.mark.needs("root")
def test_status_of_rabbitmq_names_an_alarm_and_a_stopped_application(tmp_path, monkeypatch):
    with running_rabbitmq(tmp_path, f"listeners.tcp.1 = 127.0.0.1:{free_port()}\ndisk_free_limit.absolute = 1000000GB\n") as control:
        monkeypatch.setenv("HOME", str(tmp_path))
        # Debian's wrapper would switch to the user rabbitmq.
        monkeypatch.setenv("PATH", f"/usr/lib/rabbitmq/bin:{os.environ['PATH']}")
        probe = ("broker_status", {"rabbitmq": control("eval", "atom_to_list(node()).").strip('"')})
        line = json.loads(run(status=probe))["found"]["status"]["rabbitmq"]
        assert re.fullmatch(r"\d+\.\d+\.\d+, 1 of 1 nodes running, leads 0 of 0 queues, disk ALARM", line)
        # Simulate the state after a fatal error on a full disk.
        control("eval", "ets:delete(rabbit_queue).")
        assert re.search("Error: .*rabbit_queue", json.loads(run(status=probe))["found"]["status"]["rabbitmq"])
        control("eval", "rabbit:stop().")
        assert json.loads(run(status=probe))["found"]["status"]["rabbitmq"].startswith("not responding: RabbitMQ is stopped")
