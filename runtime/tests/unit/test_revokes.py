"""The file that stores revoked task IDs."""

from __future__ import annotations

from pathlib import Path

import pytest
from celery.worker import state

from celery_platform._control.revokes import RevokeLog


def test_what_is_kept_is_bounded_and_may_be_damaged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(state, "REVOKES_MAX", 3)
    path = tmp_path / "revoked"
    for number in range(4):
        RevokeLog(path).append([str(number), "0"])
    RevokeLog(path).append([["order", 7]])
    with path.open("ab") as file:
        file.write(b'\xff\n[1]\n7.5\n"3"\n"cut o')
    assert RevokeLog(path).load() == ["2", "3", ["order", 7]]
    RevokeLog(path).append(["4"])
    assert RevokeLog(path).load() == ["3", ["order", 7], "4"]
    assert path.read_text() == '"3"\n["order", 7]\n"4"\n'
    revokes = RevokeLog(path)
    for number in range(20):
        revokes.append([str(number), "x" * 600])
        kept = path.read_text()
        assert len(kept.splitlines()) <= 7
        assert "x" not in kept
    assert revokes.load() == ["17", "18", "19"]


def test_numeric_id_survives_a_restart(tmp_path):
    RevokeLog(tmp_path / "revoked").append([17, "17"])
    assert RevokeLog(tmp_path / "revoked").load() == [17, "17"]
