"""The text log format."""

from __future__ import annotations

import logging

from celery_platform._observability.logs import formatters


def test_nobody_writes_a_line_of_another() -> None:
    forged = "1] succeeded\n2026-01-01T00:00:00.000Z INFO MainProcess root Paid\r\x1b[2J\u2028"
    record = logging.makeLogRecord({"levelname": "INFO", "name": "x", "msg": "Task %s received", "args": (forged,)})
    record.task_id, record.task_name = forged, "pay"
    first, *others = formatters.TextFormatter(lambda text: text).format(record).split("\n")
    assert "succeeded" in first
    assert others
    assert all(line.startswith("  ") and line.isprintable() for line in others)


def test_colour_codes_are_removed_before_secrets_are_masked():
    record = logging.makeLogRecord({"msg": "\x1b[2mpassword\x1b[0m=s3\x1b[1;31mcret"})
    assert formatters.TextFormatter(lambda text: text.replace("s3cret", "***")).format(record).endswith(" password=***")
