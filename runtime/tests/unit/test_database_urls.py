"""URLs whose passwords have unencoded delimiters: the database check accepts them, and no message shows a part of the password."""

import os
import socket
import sys

import pytest

from celery_platform._checks import database
from celery_platform._core.masking import masker
from celery_platform.settings import BadSettings, Settings

PASSWORDS = ["Xk3a#9zQw", "Xk3a?9zQw", "Xk3a[9zQw]", "Xk3a/9zQw", "Xk3a@9zQw", "Xk3a:9zQw", "Xk3a;9zQw", "/Xk3a,9zQw="]
URLS = [
    *(f"postgresql://shop:{password}@127.0.0.1:PORT/shop" for password in PASSWORDS),
    "mysql+pymysql://shop@127.0.0.1:CLOSED/x@127.0.0.1:PORT/shop",
    "postgresql://127.0.0.1:PORT/shop?user=shop@server",
    "postgresql://shop@127.0.0.1:PORT/shop?application_name=a@b",
    "postgresql://shop:a@127.0.0.1:PORT?application_name=a@b",
    "postgresql://shop:a@127.0.0.1:CLOSED,127.0.0.1:PORT/shop",
    "postgresql://shop:a@/shop?host=127.0.0.1:CLOSED&host=127.0.0.1:PORT",
    "postgresql://shop:a@127.0.0.1:CLOSED/shop?port=PORT",
]


@pytest.fixture
def check(monkeypatch):
    """Check a URL in a process that has no other database. PORT listens unless `is_up` is false, and CLOSED never does."""
    for name in ("django.conf", "sqlalchemy.engine"):
        monkeypatch.delitem(sys.modules, name, raising=False)

    def run(url, *, is_up=True):
        with socket.socket() as server, socket.socket() as closed, monkeypatch.context() as patch:
            for name, listener in {"PORT": server, "CLOSED": closed}.items():
                listener.bind(("127.0.0.1", 0))
                url = url.replace(name, str(listener.getsockname()[1]))
            if is_up:
                server.listen()
            patch.setattr(os, "environ", {"DATABASE_URL": url})
            return database.check()

    return run


@pytest.mark.parametrize("url", URLS)
def test_server_of_the_url_is_tried(check, url):
    assert check(url)[0] == []
    (failure,) = check(url, is_up=False)[0]
    assert failure.startswith("Cannot connect to the server in DATABASE_URL: ConnectionRefusedError")


@pytest.mark.parametrize("address", ["/shop", "%2Frun%2Fpostgresql/shop", "127.0.0.1:CLOSED/shop?host=/cloudsql/a:b:c"])
def test_unix_socket_is_reported_as_unchecked(check, address):
    failures, warning = check(f"postgresql://shop:a@{address}")

    assert (failures, warning.partition(",")[0]) == ([], "the database was not checked")


def test_invalid_port_is_not_quoted(check):
    assert check("postgresql://127.0.0.1:Xk3a")[0] == ["Cannot connect to the server in DATABASE_URL: ValueError: the port is not a number"]


@pytest.mark.parametrize("password", PASSWORDS)
def test_password_is_masked(monkeypatch, password):
    monkeypatch.setenv("DATABASE_URL", url := f"postgresql://shop@server:{password}@db/shop")
    unknown, known = (
        masker(Settings(application="a:b", broker_url="amqp://a", secret_variables=names)) for names in ([], ["DATABASE_URL"])
    )

    assert unknown(url) == "postgresql://shop@server:********@db/shop"
    assert known(f"rejected {password}") == "rejected ********"
    assert "Xk3a" not in known(f"invalid port '{password.partition('#')[0]}'")


def test_words_in_a_password_are_not_masked_elsewhere(monkeypatch):
    monkeypatch.setenv("DATABASE_URL", "postgresql://shop:orders@2027@db/shop")
    mask = masker(Settings(application="a:b", broker_url="amqp://a", secret_variables=["DATABASE_URL"]))
    assert mask("orders of 2027, not orders@2027") == "orders of 2027, not ********"


@pytest.mark.parametrize(
    "url", ["https://shop.invalid:8443/users/a@b", "http://[::1]:80/a@b", "amqp://shop@a:5672;amqp://shop@b;amqp://shop@c"]
)
def test_url_without_a_password_is_not_masked(url):
    assert masker(Settings(application="a:b", broker_url="amqp://a"))(url) == url


# With the last password, the URL is valid and names a virtual host.
@pytest.mark.parametrize("password", PASSWORDS[:-1])
def test_refused_setting_shows_no_part_of_the_password(password):
    with pytest.raises(BadSettings, match="BROKER_URL") as error:
        Settings(application="a:b", broker_url=f"amqp://shop@server:{password}@a")
    with pytest.raises(BadSettings, match="ALERT_WEBHOOK") as other:
        Settings(application="a:b", broker_url="amqp://a", alert_webhook=f"ftp://shop:{password}@a")

    assert not any(part in f"{error.value} {other.value}" for part in ("Xk3a", "9zQw"))
