"""The controller removes a URL's whole password, also if it contains unencoded delimiters."""

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.requirements_file import without_logins
from ansible_collections.celery_platform.stack.plugins.plugin_utils import model_inputs, settings_record


def recorded(url):
    return settings_record._public("celery_app_environment", "ADDRESS", url)


@pytest.mark.parametrize("login", ["ci:a#b", "ci:a@b", "ci@example.org:a"])
def test_build_output_has_no_part_of_a_login(login):
    assert without_logins(f"at https://{login}@index/a@1 and ssh://git@host:a@1") == "at https://index/a@1 and ssh://git@host:a@1"


@pytest.mark.parametrize(("user", "password"), [("shop", "a/b"), ("shop", "a@b"), ("shop", "a;b"), ("shop@server", "a")])
def test_password_is_neither_recorded_nor_cached(user, password):
    url = f"postgresql://{user}:{password}@db/shop"

    assert recorded(url) == f"postgresql://{user}:db/shop"
    assert model_inputs.LOGIN.search(url)


@pytest.mark.parametrize("url", ["https://host:8443/a.git@v1", "ssh://git@host:team/a.git@v1", "amqp://a;amqp://shop@b:5672;amqp://shop@c"])
def test_url_without_a_password_is_recorded_unchanged(url):
    assert recorded(url) == url
