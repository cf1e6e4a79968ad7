"""The edits of a vault that `secrets` and `rotate` refuse."""

import pytest
from ansible_collections.celery_platform.stack.plugins.action.generate_secrets import rewritten


def test_edit_that_would_change_another_variable_is_refused():
    with pytest.raises(ValueError, match="shares vault_redis through a YAML anchor"):
        rewritten("vault_redis: &shared old\nvault_environment:\n  DATABASE_PASSWORD: *shared\n", {"vault_redis": "new"})


def test_edit_that_would_be_read_as_another_value_is_refused():
    # The tag of the document would keep the template from being rendered.
    with pytest.raises(ValueError, match="Change these variables manually: vault_cache"):
        rewritten("--- !unsafe\nvault_redis: old\n", {"vault_cache": "{{ vault_redis }}"})


def test_inline_encrypted_value_is_not_replaced_by_plain_text():
    with pytest.raises(ValueError, match="encrypts vault_redis inline"):
        rewritten("vault_redis: !vault |\n  $ANSIBLE_VAULT;1.1;AES256\n  6162\n", {"vault_redis": "new"})
