"""Reads the output of `sudo -l`."""

import pytest
from ansible_collections.celery_platform.stack.plugins.plugin_utils.direct.sudo import logs_input

ALL = "(ALL : ALL) ALL"


@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        (["env_reset, use_pty, log_output", ALL], False),
        (["env_reset, log_input, use_pty", ALL], True),
        (["log_stdin", ALL], True),
        (["log_input, !log_input", ALL], False),
        (["log_input", "Defaults!/usr/bin/sudoreplay !log_input", ALL], True),
        (["Defaults>root log_input", ALL], True),
        (["log_input", "Defaults>postgres !log_input", ALL], True),
        (["(ALL) LOG_INPUT: NOPASSWD: ALL"], True),
        (["log_input", "(ALL) NOLOG_INPUT: ALL"], False),
        (["log_input", ALL, "(ALL) NOLOG_INPUT: /usr/bin/passwd"], True),
    ],
)
def test_input_logging_is_recognized(policy, expected):
    assert logs_input(policy) is expected
