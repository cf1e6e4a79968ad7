"""The named pipes that pass passwords to Ansible."""

from unittest.mock import patch

from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories.password_pipes import serve


def test_removed_pipe_is_not_replaced_by_a_file_with_the_password(tmp_path):
    with patch("threading.Thread") as thread:
        serve(tmp_path / "vault", "secret").unlink()

    with patch("os.mkfifo", side_effect=AssertionError):
        thread.call_args.kwargs["target"]()

    assert list(tmp_path.iterdir()) == []
