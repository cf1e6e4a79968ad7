"""The state that the processes of a run share."""

from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import run_state


def test_releases_of_all_applications_are_kept_for_the_history(monkeypatch, tmp_path):
    monkeypatch.setattr(run_state, "directory", lambda: tmp_path / "state")

    run_state.append(run_state.RELEASES, "first ")
    run_state.append(run_state.RELEASES, "second ")

    assert run_state.read(run_state.RELEASES).split() == ["first", "second"]
