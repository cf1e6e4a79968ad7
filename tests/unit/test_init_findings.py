"""Findings of `init` that need no installed application."""

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.module_utils.host.load_errors import load_advice
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection import (
    connections,
    database,
    evidence,
    hosts_file,
    loading,
    manifests,
    rehearsal,
    search,
)
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection.questions import InspectionError
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories import importing

from support.build_site import write


@pytest.mark.parametrize("image", ["nginx:1", "debian:13"])
def test_packages_of_another_servers_image_are_ignored(tmp_path, image):
    write(tmp_path, {"Dockerfile": "FROM python\nRUN apt-get install file", "App/Dockerfile": f"FROM {image}\nRUN apt-get install curl"})

    assert evidence.read(tmp_path.rglob("*"), tmp_path).image_file == "Dockerfile"


@pytest.mark.parametrize(
    ("engine", "packages", "migration", "expected"),
    [
        ("postgis", [], "", ["postgis"]),
        ("", ["geoalchemy2", "pgvector"], "", ["postgis", "vector"]),
        ("", [], 'op.execute("CREATE EXTENSION IF NOT EXISTS \\"uuid-ossp\\"; CREATE EXTENSION timescaledb")', ["timescaledb"]),
        ("", [], "CreateExtension(name='vector'), CreateExtension('pg_trgm')  # create extension points", ["vector"]),
    ],
)
def test_database_extensions_are_found(tmp_path, engine, packages, migration, expected):
    write(tmp_path, {"0001.py": migration})

    assert database.extensions(engine, packages, [tmp_path / "0001.py"]) == expected


@pytest.mark.parametrize("first_line", ["import jobs", "def of_a_newer_python(!): pass"])
def test_dynamically_computed_queue_name_is_reported(tmp_path, first_line):
    calls = "add.apply_async(queue='mail')\nadd.apply_async(queue=None)\nadd.s().set(\n    queue=LANE)\n"
    write(tmp_path, {"web.py": f"{first_line}\n{calls}"})

    found = search.search([tmp_path / "web.py"], tmp_path)

    assert (found.queues, found.computes_queues) == ({"mail"}, True)


@pytest.mark.parametrize(
    ("error", "is_library"),
    [
        ("OSError: cannot load library 'libpango-1.0-0'", True),
        ("ImportError: libGL.so.1: cannot open shared object file: No such file or directory", True),
        ("ImportError: failed to find libmagic.  Check your installation", True),
        ('ImproperlyConfigured: Could not find the GDAL library (tried "gdal")', True),
        ("FileNotFoundError: could not find /var/lib/celery/shop/library", False),
        ("ModuleNotFoundError: No module named 'library'", False),
    ],
)
def test_missing_library_names_the_setting(error, is_library):
    assert ("celery_app_packages" in str(load_advice(error))) == is_library


def test_rabbitmq_group_is_added_once_and_survives_the_switch_to_a_lab(tmp_path):
    file = tmp_path / "hosts.yml"
    for is_lab in (False, False, True):
        file.write_text(hosts_file.wanted(file, "", "", lab=is_lab, broker="" if is_lab else "rabbitmq"))

    groups = yaml.safe_load(file.read_text())["all"]["children"]
    assert (groups["rabbitmq"], "lab" in groups, file.read_text().count("rabbitmq")) == ({"hosts": {"app1": None}}, True, 1)


def test_init_asks_for_a_rabbitmq_group_instead_of_guessing_its_hosts(tmp_path):
    (file := tmp_path / "hosts.yml").write_text("redis: {hosts: {one: , two: }}\n")

    with pytest.raises(InspectionError, match="Add the group rabbitmq"):
        hosts_file.wanted(file, "", "", lab=False, broker="rabbitmq")


def test_advice_for_requirements_in_keeps_the_private_index(tmp_path):
    write(tmp_path, {"requirements.in": "--extra-index-url https://packages.invalid/\ncelery\n"})

    with pytest.raises(InspectionError, match="--emit-index-url"):
        manifests.governing(tmp_path, tmp_path, [], [], "")


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("DATABASE_URL", "postgresql://db/shop?user=shop@db&password=k3/Zq7Vw9", "postgresql://lab@placeholder.invalid/0"),
        ("DATABASE_URL", "postgresql://shop:1234/Zq7Vw9@db:5432/shop", "postgresql://lab@placeholder.invalid/0"),
        ("DATABASE_URL", "mssql://db;PWD=ab/Zq7Vw9", "mssql://placeholder.invalid/0"),
        ("REDIS_HOST", "cache:6380,password=ab/Zq7Vw9", "placeholder.invalid"),
        ("REDIS_HOST", "cache:6380", "placeholder.invalid:6380"),
        ("DB_ENGINE", "snowflake://shop:Zq7Vw9@account", "snowflake://lab@placeholder.invalid"),
        ("DB_ENGINE", "shop:Zq7Vw9", ""),
        ("BASIC_LOGIN", "shop:4711", "placeholder.invalid"),
        ("DB_ENGINE", "django.db.backends.postgresql", "django.db.backends.postgresql"),
    ],
)
def test_placeholder_contains_no_part_of_a_secret(name, value, expected):
    assert importing.stand_ins({name: value}) == {name: expected}


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("10.1.2.3", "233.252.0.1"),
        ("10.1.2.3, 10.1.2.4", "233.252.0.1"),
        ("10.0.0.0/8,10.1.2.3", "233.252.0.1"),
        ("2001:db8::7", "233.252.0.1"),
        ('["10.1.2.3"]', '["233.252.0.1"]'),
    ],
)
def test_placeholder_for_an_ip_address_is_an_ip_address(value, expected):
    assert importing.stand_ins({"TRUSTED_PROXIES": value}) == {"TRUSTED_PROXIES": expected}
    assert not importing.names_server("TRUSTED_PROXIES", expected)


@pytest.mark.parametrize(
    ("host", "password", "is_refused"), [("127.0.0.1", "fixed", True), ("127.0.0.1", "right", False), ("db.example.org", "own", False)]
)
def test_login_that_the_labs_database_would_refuse_is_an_obstacle(host, password, is_refused):
    report = loading.Report(database_host=host, database_login=database.lab_login(password))

    obstacles = rehearsal.lab_login_obstacles(report, "right")

    assert ["do not have the password of" in obstacle.text for obstacle in obstacles] == [True] * is_refused


@pytest.mark.parametrize(("inspected", "count"), [("127.0.0.1", 1), ("db.invalid", 0)])
def test_real_database_found_only_in_the_rehearsal_is_an_obstacle(inspected, count):
    reports = [loading.Report(databases=[connections.Connection("postgresql", host)]) for host in ("db.invalid", inspected)]

    assert len(rehearsal.real_database_obstacles(*reports)) == count
