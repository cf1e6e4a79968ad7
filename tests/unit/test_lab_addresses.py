"""The variables that a lab does not import."""

import pytest
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories import importing

from support.build_site import write


def imported(folder, line, **options):
    write(folder, {".env": line})
    return importing.read(folder / ".env", **{"with_servers": False} | options)


@pytest.mark.parametrize(
    "line",
    [
        "SHOP_DBMS_HOST=production",
        "shop_dbms_hostname=db.invalid",
        "SHOPDBHOST=db.invalid",
        "LEDGER_HOST_READ=db.invalid",
        "LEDGER_SERVER_2=db",
        "LEDGER_ADDR=db",
        "SEARCH_HOSTS=localhost,es.invalid",
        "LEDGER_ENDPOINT=db.invalid",
        "LEDGER=db.invalid:5432",
        "LEDGER=db:5432",
        "LEDGER=shop:hunter2@db:1521/shop",
        "LEDGER=192.0.2.7",
        "LEDGER=2001:db8::7",
        "LEDGER=[2001:db8::7]:5432",
        "LEDGER=snowflake://shop:hunter2@account/shop",
        "LEDGER=jdbc:postgresql://db/shop",
        "LEDGER=host=db user=shop password=hunter2",
        "LEDGER=Driver={ODBC};Server=db;Pwd=hunter2",
        "SEARCH=https://es.invalid",
        "MSSQL_SERVER=sql.invalid\\SHOP",
        "ORACLE_DSN=shop/hunter2@ora.invalid/ORCL",
        "SFTP_HOST=deploy@files.invalid",
        "API_HOST=api.invalid/v1",
        "SEARCH_HOSTS=localhost;b.invalid",
        "MQTT_BROKER=mqtt-01",
        "CASSANDRA_NODES=first,second",
        "SFTP_SERVER=deploy@files.invalid",
        "SMB_SERVER=//nas.invalid/share",
        "CACHE_HOST=cache.invalid/0",
        "EVENT_BROKERS=kafka.invalid",
        "SMTP_RELAY=mailer:hunter2@smtp.invalid",
        "CACHE_HOST=192.0.2.7/0",
        "SMTP_HOST_NAME=mailrelay",
        "SEARCH_HOST_PRIMARY=search1",
        "QUEUE_ADDRS=first second",
        "MQTT_BROKER=mosquitto",
        "BACKUP_TARGET=nas.invalid:/srv/backup",
        "SFTP_URL=deploy@files.invalid",
        "BACKUP_TARGET=backup@nas.invalid:/srv/backup",
        "CACHE_LOCATION=192.0.2.7/1",
        "LEDGER_HOST=192.0.2.7/32",
        "API_HOST=api.invalid?v=1",
        "S3_HOST=%(bucket)s.s3.invalid",
        "RABBITMQ_NODE=rabbit@mq.invalid",
        "SFTP_HOST_PROD=deploy@files.invalid",
        "LEDGER_DSN=app:hunter2@tcp(db.invalid)/app",
    ],
)
def test_address_is_withheld_for_any_kind_of_service(tmp_path, line):
    name, _, value = line.partition("=")

    taken, (remark,) = imported(tmp_path, line)

    assert (taken, name in remark) == ({}, True)
    placeholder = importing.stand_ins({name: value})[name]
    assert "placeholder.invalid" in placeholder or placeholder == "233.252.0.1"
    assert "hunter2" not in placeholder
    assert imported(tmp_path, line, with_servers=True) == ({name: value}, [])


@pytest.mark.parametrize(
    "line",
    [
        "DJANGO_ALLOWED_HOSTS=shop.invalid,192.0.2.7",
        "USE_X_FORWARDED_HOST=true",
        "SERVER_EMAIL=shop@shop.invalid",
        "FROM_ADDRESS=shop@shop.invalid",
        "BIND_HOST=0.0.0.0",
        "SITE_URL=http://localhost:8000",
        "STATIC_URL=/static/",
        "APP_SETTINGS=shop.settings.production",
        "APP_VERSION=1.2.3.4",
        "FIRST_RUN=06:30",
        "ALERT_ADDRESSES=a@shop.invalid,b@shop.invalid",
        "FROM_ADDRESS=Shop <shop@localhost>",
        "TRUSTED_ADDRESSES=10.0.0.0/8",
        "WORKER_HOSTNAME=celery@%h",
        "TASK_BROKER=redis",
        "TASK_BROKER=in-memory",
        "EMAIL_HOST_PASS=s3cret",
        "SSH_HOST_KEY=AAAAC3Nza",
        "KNOWN_HOSTS_FILE=known_hosts",
        "HOST_OS=linux",
        "SHOP_ADDRESS=Hauptstrasse 5",
        "SUPPORT_URL=mailto:help@shop.invalid",
        "COMPANY_ADDRESS=1 Main Street, Springfield",
        "EMAIL_HOST_USER=shop.mailer",
        "USER_AGENT=Chrome/120.0.0.0",
        "CACHE_HOST=/run/cache.sock",
        "LOGIN_URL=accounts/login",
        "STORE=sqlite:///shop.db",
    ],
)
def test_non_address_value_is_imported(tmp_path, line):
    assert imported(tmp_path, line) == (dict([line.split("=")]), [])


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ('["https://a.invalid", "https://b.invalid"]', '["https://placeholder.invalid"]'),
        ("https://a.invalid,https://b.invalid", "https://placeholder.invalid"),
        ('{"url": "https://a.invalid", "key": "hunter2"}', "{}"),
        ("https://a.invalid/media/", "https://placeholder.invalid/"),
    ],
)
def test_placeholder_keeps_the_format_of_the_address(value, expected):
    assert importing.stand_ins({"ORIGINS": value}) == {"ORIGINS": expected}


def test_import_into_a_lab_points_an_unset_service_to_the_placeholder(tmp_path):
    lines = ["PAY_URL=https://sandbox.example.org", "PAY_KEY=k", "SEARCH_URL=https://s.example.org", "DB_HOST=db.example.org"]
    lines += ["TRUSTED_PROXIES=192.0.2.10", "HTTPS_PROXY=http://proxy.example.org:3128"]

    taken, remarks = imported(tmp_path, "\n".join(lines), existing=["SEARCH_URL"])

    assert remarks[-1] == "Set to the host placeholder.invalid instead: PAY_URL."
    assert taken == {"PAY_KEY": "k", "PAY_URL": "https://placeholder.invalid"}
