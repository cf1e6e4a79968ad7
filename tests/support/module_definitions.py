"""Read how a module of the collection constructs its AnsibleModule."""

import importlib
from unittest import mock

import pytest
from ansible.module_utils.basic import AnsibleModule


def module_definition(name):
    """Return the module's class and argument specification. The module is stopped in the constructor."""
    module = importlib.import_module(f"ansible_collections.celery_platform.stack.plugins.modules.{name}")
    with mock.patch.object(AnsibleModule, "__init__", autospec=True, side_effect=SystemExit) as constructor, pytest.raises(SystemExit):
        module.main()
    arguments, keywords = constructor.call_args
    return type(arguments[0]), keywords.get("argument_spec") or arguments[1]
