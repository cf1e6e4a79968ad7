"""A module reports a missing argument instead of failing later."""

import json
import subprocess

from support.modules import module_command


def run(name, **arguments):
    process = subprocess.run(module_command(name), input=json.dumps({"ANSIBLE_MODULE_ARGS": arguments}), capture_output=True, text=True)
    return json.loads(process.stdout)


def test_dump_to_a_file_requires_recipients(tmp_path):
    server = {"address": "127.0.0.1", "port": 1, "service": "redis.service", "user": "redis", "passwords": ["unused"]}
    assert run("redis_dump", server=server, dest=str(tmp_path / "dump"))["msg"] == "missing parameter(s) required by 'dest': recipients"


def test_survey_of_the_local_redis_requires_its_login():
    survey = {"id": 1, "broker": "redis", "local": True, "data": "everything"}
    assert run("stored_data", surveys=[survey])["answers"] == [{"id": 1, "error": "the option redis is required to read this host's Redis"}]
