"""Projects' TOML files are read as uv reads them."""

import datetime

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.toml_file import InvalidToml, read_toml

VERSION_1_1 = r'''
wheels = [{ # it's a "comment" }
  url = "a#b, }",
  more = { sizes = [1,
    2], },  # last
}]
escapes = "\e\x41\\x41 07:32"
literal = '\e{'
lines = """{
\x42"""
times = [07:32, 07:32:05, 1979-05-27T07:32+01:00]
'''


def test_additions_of_toml_1_1_are_read(tmp_path):
    (file := tmp_path / "uv.lock").write_text(VERSION_1_1)

    assert read_toml(file) == {
        "wheels": [{"url": "a#b, }", "more": {"sizes": [1, 2]}}],
        "escapes": "\x1bA\\x41 07:32",
        "literal": "\\e{",
        "lines": "{\nB",
        "times": [datetime.time(7, 32), datetime.time(7, 32, 5), datetime.datetime.fromisoformat("1979-05-27T07:32+01:00")],
    }


def test_error_names_the_file_and_the_line(tmp_path):
    (file := tmp_path / "pyproject.toml").write_text("a = {\n  b = 1,\n}\nc = oops\n")

    with pytest.raises(InvalidToml, match=r"pyproject\.toml is not valid TOML: .*line 4"):
        read_toml(file)
