"""Secrets among a module's arguments are masked in its result."""

from ansible_collections.celery_platform.stack.plugins.module_utils.host.private_environment import without_secrets


def test_secret_that_contains_another_is_masked_whole():
    result = {"msg": "Refused tok3n-of-robot", "warnings": ["Refused tok3n"], "rc": 1}

    assert without_secrets(result, {"tok3n", "tok3n-of-robot"}) == {"msg": "Refused ********", "warnings": ["Refused ********"], "rc": 1}
