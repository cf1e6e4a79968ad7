"""The task files that the roles share for the history of secrets."""

import pytest
import yaml
from ansible.template import Templar, trust_as_template

from support import REPOSITORY


@pytest.mark.parametrize(("file", "records"), [("check_secrets.yml", False), ("record_secrets.yml", True)])
def test_secrets_of_a_changed_role_are_checked_first_and_recorded_last(file, records):
    (task,) = yaml.safe_load((REPOSITORY / "roles/common/tasks" / file).read_text())

    def runs(**variables):
        return Templar(variables={"__common_role": "redis", **variables}).evaluate_conditional(trust_as_template(task["when"]))

    assert task["celery_platform.stack._secret_history"].get("record", False) == records
    assert runs()
    assert runs(__common_secrets={"unchanged": ["rabbitmq"]})
    assert not runs(__common_secrets={"unchanged": ["redis"]})
