"""`make docs` generates the comments in the roles' defaults from the argument specs."""

import runpy

import pytest

from support import REPOSITORY

SCRIPT = runpy.run_path(str(REPOSITORY / "scripts/role_defaults.py"))
HEAD, described = SCRIPT["HEAD"], SCRIPT["described"]
PORT = {"app_port": {"description": "TCP port."}}


def test_comments_are_up_to_date():
    files = SCRIPT["generated"]()

    assert len(files) > 20
    assert [str(path.relative_to(REPOSITORY)) for path, text in files.items() if path.read_text() != text] == [], "Run `make docs`"


@pytest.mark.parametrize("comment", ["", "# Written by hand,\n# on two lines.\n", "# app_port:\n", "\n# TCP port.\n\n"])
def test_description_replaces_any_comment(comment):
    assert described(f"---\n{comment}app_port: 80\n", PORT) == f"{HEAD}# TCP port.\napp_port: 80\n"


@pytest.mark.parametrize(
    "value",
    [" # 600", ' "0027" # noqa: rule', ' "{{ a\n  | b }}"', "\n  # Why.\n  - {name: a}", "\n- a\n- b", " |\n  # a\n\n  b: c"],
)
def test_value_keeps_its_source_text(value):
    options = {"app_first": {"description": "First."}} | PORT

    text = described(f"---\napp_first:{value}\n\n# Old.\napp_port: 80\n", options)

    assert text == f"{HEAD}# First.\napp_first:{value}\n# TCP port.\napp_port: 80\n"
    assert described(text, options) == text


def test_variable_without_default_keeps_its_position_or_is_appended():
    options = {"app_key": {"description": "Key."}, "app_name": {"description": "Name.", "required": True}} | PORT

    text = described("---\n# app_name:\napp_port: 80\n", options)

    assert text == f"{HEAD}# Name. Required.\n# app_name:\n# TCP port.\napp_port: 80\n# Key.\n# app_key:\n"
    assert described(text, options) == text


def test_comment_lists_keys_and_choices():
    keys = {"pool": {"description": "Pool.", "choices": ["solo", "threads"]}}
    options = {"app_list": {"description": ["Workers.", "See C(app_port)."], "options": keys}}

    assert (
        described("app_list: []\n", options) == f"{HEAD}# Workers. See `app_port`.\n#   pool: Pool. Choices: solo, threads.\napp_list: []\n"
    )


@pytest.mark.parametrize(
    ("text", "error"), [("app_host: a\n", "app_host is not declared"), ('app_port: "a\n# b\n  c"\n', "would change a value")]
)
def test_unsupported_file_is_rejected(text, error):
    with pytest.raises(ValueError, match=error):
        described(text, PORT)
