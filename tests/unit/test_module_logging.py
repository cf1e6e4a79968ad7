"""Modules keep the secrets inside their dictionary arguments out of the host's journal."""

from ansible.module_utils import basic
from ansible.module_utils.testing import patch_module_args
from ansible_collections.celery_platform.stack.plugins.module_utils.host.unlogged_module import UnloggedModule
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.client import SERVER

from support import REPOSITORY
from support.module_definitions import module_definition


def has_nested_secret(spec):
    nested = [option["options"] for option in spec.values() if "options" in option]
    return any(has_nested_secret(options) or any(option.get("no_log") for option in options.values()) for options in nested)


def test_modules_with_nested_secrets_are_unlogged():
    names = [path.stem for path in REPOSITORY.glob("plugins/modules/*.py") if "def main(" in path.read_text()]
    definitions = {name: module_definition(name) for name in names}
    sensitive = {name for name, (_, spec) in definitions.items() if has_nested_secret(spec)} | {"_secret_history", "celery_build"}

    assert {name for name, (kind, _) in definitions.items() if kind is UnloggedModule} == sensitive


def test_unlogged_module_logs_no_arguments(monkeypatch):
    journal = []
    monkeypatch.setattr(basic.AnsibleModule, "log", lambda _, message, log_args=None: journal.append((message, log_args)))
    with patch_module_args({"server": {"address": "127.0.0.1", "port": 1, "service": "redis", "user": "redis", "passwords": ["a@hidden"]}}):
        UnloggedModule({"server": SERVER}).log("Done")

    assert journal == [("Invoked", None), ("Done", None)]
