"""Each scenario in runtime/tests/parity behaves as on plain Celery, except for the differences in differences.toml."""

import pytest

from support.differential import Scenario, assert_parity


@pytest.mark.parametrize(
    ("scenario", "broker"),
    [
        pytest.param(scenario, broker, id=f"{scenario.name}-{broker}", marks=() if broker in scenario.ci else pytest.mark.slow)
        for scenario in Scenario.all()
        for broker in scenario.brokers
    ],
)
def test_scenario_matches_plain_celery(scenario, broker, site, redis_url, request):
    assert_parity(scenario, broker, site, redis_url, request)
