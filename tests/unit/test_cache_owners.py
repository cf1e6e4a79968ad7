"""The cache databases that a change of users empties. tests/integration/test_cache_ownership.py covers a real server."""

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.cache_owners import SELECT, databases_to_empty


def users(databases):
    return {name: [f"{SELECT}{number}"] for name, number in databases.items()}


@pytest.mark.parametrize(
    ("wanted", "emptied"),
    [
        pytest.param({"shop": 3}, [], id="producer removed"),
        pytest.param({"shop": 3, "web": 3}, [], id="producer renamed"),
        pytest.param({"shop": 4, "shop-producer": 4}, [3, 4], id="application moved"),
        pytest.param({}, [3], id="application removed"),
    ],
)
def test_database_is_emptied_only_if_its_application_changes(wanted, emptied):
    before = users({"shop": 3, "shop-producer": 3})

    assert databases_to_empty(before, users(wanted), wanted.keys() & {"shop"}) == emptied
