"""The shared helpers for printable text and tables."""

from ansible_collections.celery_platform.stack.plugins.module_utils.host.text import escaped_list, printable, table


def test_control_characters_are_replaced_within_the_limit():
    assert printable("a\x1b[2J\n\u202eé", replacement="?") == "a?[2J??é"
    assert printable("a\tb\x00\ncut", 5, keep="\t\n") == "a\tb\N{REPLACEMENT CHARACTER}\n"


def test_names_are_escaped_and_counted():
    assert escaped_list(["é", "a\nb", "c", "d"], 2) == "é, 'a\\nb' and 2 more"


def test_notes_and_short_rows_do_not_disturb_the_columns():
    rows = [["QUEUE", "TASKS", "NOTE"], ["A note that spans the table"], ["critical", "7"], [""]]
    assert table(rows, right_aligned=[1]) == "QUEUE     TASKS  NOTE\nA note that spans the table\ncritical      7\n"
    assert table([["Only a note"]]) == "Only a note"


def test_colour_codes_are_removed():
    assert printable("\x1b[2m12:00\x1b[0m \x1b[38;5;9merror\x1b[m", 11) == "12:00 error"
