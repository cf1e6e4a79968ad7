"""Inspections that import small real applications. The applications use the tests' packages instead of installing their own."""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection import (
    commands,
    evidence,
    installation,
    installer,
    inventory,
    loading,
    native,
    proposal,
)
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection.answers import Answers
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories import importing

from support import REPOSITORY, preflight
from support.build_site import write
from support.targets import only_in_test_all, slow_cases

DJANGO = {
    "manage.py": "import os\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'talks.settings')\n",
    "talks/__init__.py": "",
    "talks/celery.py": """
from celery import Celery
app = Celery("talks")
app.config_from_object("django.conf:settings", namespace="CELERY")
@app.task(queue="reports", serializer="pickle")
def report(result):
    app.send_task("export", queue="exports")
    result.revoke()
""",
    "talks/settings.py": """
import os
from pathlib import Path
SECRET_KEY = os.environ["TALKS_SECRET_KEY"]
PAYMENT_ACCOUNT = os.environ["PAYMENT_ACCOUNT"]
INSTALLED_APPS = ["django.contrib.contenttypes"]
MEDIA_ROOT = Path(__file__).parents[1] / "uploads"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
STATIC_ROOT = os.getenv("TALKS_STATIC_ROOT", Path(__file__).parent / "static")
CELERY_BROKER_URL = os.getenv("TALKS_BROKER")
CELERY_RESULT_BACKEND = os.getenv("TALKS_CELERY_BACKEND")
CELERY_TASK_ALWAYS_EAGER = not CELERY_BROKER_URL
CELERY_TASK_ROUTES = {"mail.*": {"queue": "mail"}, "odd.*": {"queue": "{{ 7 * 7 }}"}}
if os.getenv("TALKS_REDIS"):
    CACHES = {"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": os.environ["TALKS_REDIS"]}}
""",
    "tests/celery.py": "from celery import Celery\napp = Celery()\n",
}


INSTANCE = "from celery import Celery\ncelery = Celery()\n"
TASK = "@celery.task\ndef mail(): pass\n"
FACTORY = {
    "shop/extensions.py": INSTANCE,
    "shop/tasks.py": f"from .extensions import celery\n{TASK}",
    "shop/__init__.py": "def create_app():\n    from . import tasks\n    tasks.celery.conf.task_routes = {'*': {'queue': 'mail'}}\n",
    "celery_worker.py": "from shop import create_app\nfrom shop.extensions import celery\ncreate_app()\n",
}
DEVELOPMENT = {
    "shop/__init__.py": "",
    "shop/celery.py": f"import os\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings.dev')\n{INSTANCE}{TASK}",
    "shop/settings/dev.py": "DEBUG = True\n",
}


def inspect(work, files, packages=(), workers=(), **answers):
    given = answers["commands"] = tuple(commands.given(text, "worker") for text in workers)
    found = installation.Installation(work, "Talks", str(REPOSITORY / "examples/orders"), False, "requirements.txt")
    write(found.directory, files)
    found.files = list(found.directory.rglob("*.py"))
    found.source_files = [*map(Path, files)]
    found.answers, found.evidence = Answers(**answers), evidence.read(found.directory.rglob("*"), found.directory, given)
    venv.create(found.venv, symlinks=True)
    (next(found.venv.glob("lib/*/site-packages")) / "tests.pth").write_text(sysconfig.get_path("purelib"))
    (found.directory / "celery_platform").symlink_to(REPOSITORY / "runtime/src/celery_platform")
    found.packages = set(packages)
    return proposal.propose(found)[0]


@pytest.fixture(scope="module")
def django(tmp_path_factory):
    return inspect(tmp_path_factory.mktemp("inspection"), DJANGO)


def test_django_project_is_described(django):
    settings = django.settings

    assert settings["celery_app_application"] == "talks.celery:app"
    assert settings["celery_app_queues"] == settings["celery_worker_list"][0]["queues"] == ["celery", "mail", "reports", "exports"]
    assert settings["celery_app_deploy_commands"] == ["python manage.py migrate --noinput"]
    assert settings["celery_app_broker_url_variables"] == ["TALKS_BROKER"]
    assert settings["celery_app_environment"]["TALKS_CELERY_BACKEND"] == "{{ celery_app_result_backend }}"
    assert settings["celery_app_state_folders"] == ["uploads"]
    assert settings["celery_app_environment"]["TALKS_STATIC_ROOT"] == "/var/lib/celery/talks/static"
    assert list(settings["celery_app_secret_environment"]) == ["TALKS_SECRET_KEY"]
    assert settings["celery_app_cache_url_variables"] == ["TALKS_REDIS"]
    assert django.questions == []
    assert [command for _, command in django.obstacles] == ["celery-stack variables set PAYMENT_ACCOUNT=VALUE"]
    assert settings["celery_app_producer_control"]


def test_django_project_without_a_database_is_not_migrated(tmp_path):
    found = inspect(tmp_path, DEVELOPMENT | {"shop/settings/dev.py": "SECRET_KEY = 'key'"})

    assert "celery_app_deploy_commands" not in found.settings
    assert "Migrations: Django has no database" in " ".join(found.undecided)


@pytest.mark.parametrize("example", ["quickstart", "production"])
def test_written_inventory_keeps_the_other_settings(django, tmp_path, example):
    folder = shutil.copytree(REPOSITORY / "inventories" / example, tmp_path / "inventory", ignore=shutil.ignore_patterns("lab.yml", "pki"))
    before = yaml.safe_load((folder / "group_vars/all/main.yml").read_text())

    inventory.write(django, folder)

    text = (folder / "group_vars/all/main.yml").read_text()
    kept = {name: value for name, value in before.items() if name not in inventory.OF_EXAMPLE}
    assert yaml.safe_load(text) == kept | django.settings
    assert "celery_beat" in yaml.safe_load((folder / "hosts.yml").read_text())["all"]["children"]
    assert set(django.secrets) < set(yaml.safe_load((folder / "group_vars/all/vault.yml.example").read_text()))


def test_operators_additions_are_not_reported_as_differences(django):
    edited = django.settings | {"celery_worker_list": [{"name": "all"}], "celery_app_queues": ["bulk", "exports", "mail", "celery"]}

    assert list(inventory.differences(django, edited)) == ['celery_app_queues: the inventory lacks ["reports"]']


def preflight_problems(found, folder):
    vault = preflight.VAULT | {name: f"{number}{preflight.SECRET}" for number, name in enumerate(found.secrets)}
    groups = {"redis": ["one"], "celery_worker": ["one"]}
    return preflight.site(folder, groups, vault=vault, **found.settings).judge_hosts()


def test_proposal_passes_the_preflight(django, tmp_path):
    assert preflight_problems(django, tmp_path) == []


def test_twelve_factor_project_gets_production_settings_and_its_required_variables(tmp_path):
    default = "import os\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'talks.{}')\n".format
    production = """
from os import environ
SECRET_KEY = environ["SECRET_KEY"]
CELERY_BROKER_URL, CELERY_RESULT_BACKEND = environ["REDIS_URL"], environ["CELERY_RESULT_BACKEND"]
CACHES = {"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": CELERY_BROKER_URL}}
"""
    files = {"manage.py": default("local"), "talks/wsgi.py": default("production"), "talks/production.py": production}
    found = inspect(tmp_path / "work", DJANGO | files)

    backend = "{{ celery_app_result_backend }}"
    assert found.settings["celery_app_environment"] == {"DJANGO_SETTINGS_MODULE": "talks.production", "CELERY_RESULT_BACKEND": backend}
    assert "REDIS_URL" in found.settings["celery_app_cache_url_variables"]
    assert "talks.production (the default in talks/wsgi.py)" in found.summary[1]
    assert found.obstacles == []
    assert preflight_problems(found, tmp_path / "site") == []


@only_in_test_all
def test_app_factory_in_a_src_directory_is_described_with_its_schedule(tmp_path):
    factory = "from celery import Celery\ndef make():\n    app = Celery()\n    app.conf.beat_schedule = {'t': {}}\n    return app\n"
    found = inspect(tmp_path, {"src/shop/__init__.py": factory, "alembic.ini": ""})

    assert (found.settings["celery_app_application"], found.settings["celery_app_python_path"]) == ("shop:make", ["src"])
    assert "`alembic heads` failed, because it exited with status 1: alembic is not installed" in str(found.unchecked)
    assert "1 in beat_schedule" in str(found.summary)


@only_in_test_all
def test_application_that_fails_to_import_is_still_described(tmp_path):
    found = inspect(tmp_path, {"shop.py": "import missing_library\nfrom celery import Celery\napp = Celery()\n"})

    assert found.settings["celery_app_application"] == "shop:app"
    assert "missing_library" in found.obstacles[0].text
    assert "celery_app_deploy_commands" in " ".join(found.unchecked)


@pytest.mark.parametrize(
    ("pins", "inspected", "is_compiled", "libraries"),
    [
        ("psycopg2==2.9.9 \\\n    --hash=sha256:0\nrich==1\n", "psycopg2-binary==2.9.9\nrich==1\n", True, ["libpq5"]),
        ("psycopg==3.2.1\npsycopg-c==3.2.1\n", "psycopg==3.2.1\npsycopg-binary==3.2.1\n", True, ["libpq5"]),
        ("psycopg[c]==3.2.1\n", "psycopg[binary]==3.2.1\n", True, ["libpq5"]),
        ("psycopg==3.2.1\n", None, False, ["libpq5"]),
        ("psycopg==3.2.1\npsycopg_binary==3.2.1\npsycopg2-binary==2.9.9\n", None, False, None),
    ],
)
def test_database_drivers_get_their_debian_packages(pins, inspected, is_compiled, libraries):
    settings = native.debian_packages(native.names_in(pins))

    assert ("libpq-dev" in settings.get("celery_app_build_packages", ()), settings.get("celery_app_packages")) == (is_compiled, libraries)
    assert native.with_binary_drivers(pins) == (inspected or pins)


def test_configured_celery_instance_is_preferred(tmp_path):
    found = inspect(tmp_path, FACTORY)

    assert (found.settings["celery_app_application"], found.settings["celery_app_queues"]) == ("celery_worker:celery", ["celery", "mail"])
    assert found.questions == []


@pytest.mark.parametrize(
    ("files", "option", "problem"),
    [
        (DEVELOPMENT, "settings", "DEBUG is on"),
        ({"shop.py": INSTANCE}, "application", "has no tasks"),
        ({"shop.py": INSTANCE + TASK, "billing.py": INSTANCE + TASK}, "application", "several Celery applications"),
        ({"shop/jobs.py": INSTANCE + TASK, "web.py": "app.send_task('shop.jobs.mail')"}, "application", "would name that task jobs.mail"),
    ],
)
def test_failed_detection_asks_the_user_for_an_option(tmp_path, files, option, problem):
    (question,) = inspect(tmp_path, files).questions

    assert (question.option, problem in question.problem) == (option, True)


@only_in_test_all
def test_tasks_are_named_as_their_producers_import_them(tmp_path):
    found = inspect(tmp_path, {"shop/jobs.py": INSTANCE + TASK, "web.py": "from shop.jobs import mail"})

    assert (found.settings["celery_app_application"], found.questions) == ("shop.jobs:celery", [])


@only_in_test_all
def test_django_site_keeps_its_settings_module_if_the_workers_have_their_own(tmp_path):
    default = "import os\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', '{}.settings')\n".format
    found = inspect(tmp_path, {"manage.py": default("shop"), "jobs/celery.py": default("jobs") + INSTANCE + TASK, "jobs/settings.py": ""})

    assert ("jobs.settings" in found.summary[1], found.settings.get("celery_app_environment")) == (True, None)


@only_in_test_all
def test_sample_values_load_the_application_but_are_not_deployed(tmp_path):
    files = {"shop.py": f"import os\nint(os.environ['LIMIT'])\n{INSTANCE}{TASK}", ".env.example": "LIMIT=3\n"}
    found = inspect(tmp_path, files)

    assert "does not start without LIMIT" in str(found.obstacles)
    assert "celery_app_environment" not in found.settings


def test_unusable_sources_are_refused(tmp_path):
    with pytest.raises(installer.InspectionError, match="No Celery application was found"):
        inspect(tmp_path, {"shop.py": "x = 1\n"})
    with pytest.raises(installer.InspectionError, match="Name a directory, a Git repository, or a requirement"):
        installer.install("../no/such/directory", tmp_path)


@only_in_test_all
def test_init_pins_and_describes_a_directory(tmp_path):
    write(tmp_path / "talks", DJANGO | {"requirements.txt": "celery\ndjango\n"})
    (tmp_path / "project").mkdir()
    command = [Path(sys.executable).with_name("ansible-playbook"), REPOSITORY / "playbooks/init.yml", "-e"]
    options = {"cwd": tmp_path / "project", "stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
    options["env"] = os.environ | {"ANSIBLE_COLLECTIONS_PATH": str(REPOSITORY / "collections")}
    # make exports ANSIBLE_CONFIG, which would make the checkout count as the user's directory.
    options["env"].pop("ANSIBLE_CONFIG", None)

    assert subprocess.run([*command, "init_source=../missing"], **options).returncode
    assert list((tmp_path / "project").iterdir()) == []

    done = subprocess.run([*command, "init_source=../talks"], **options)
    assert "does not start without PAYMENT_ACCOUNT" in done.stdout, done.stdout + done.stderr
    folder = tmp_path / "project/inventory"
    assert yaml.safe_load((folder / "group_vars/all/main.yml").read_text())["celery_app_source"] == "../talks"
    assert "\ndjango==" in (folder / "talks-pins.txt").read_text()
    assert len(yaml.safe_load((folder / "group_vars/all/vault.yml").read_text())["vault_talks_secret_key"]) > 24


@only_in_test_all
def test_git_repository_with_a_setup_script_is_pinned_and_described(tmp_path):
    needs = "install_requires=['celery', 'rich'], extras_require={'web': ['flask']}"
    setup = f"import setuptools\nsetuptools.setup(name='shop', packages=['shop'], {needs})"
    application = "import rich, celery\napp = celery.Celery()\napp.conf.task_default_queue = 'jobs'\n"
    write(tmp_path / "shop.git", {"setup.py": setup, "shop/__init__.py": application})
    for words in ("init -q", "add .", "-c user.name=test -c user.email=test@shop.test commit -qm First", "tag v1"):
        subprocess.run(["git", *words.split()], cwd=tmp_path / "shop.git", check=True)
    source = f"git+file://{tmp_path}/shop.git@v1"
    (tmp_path / "work").mkdir()

    found = proposal.propose(installer.install(source, tmp_path / "work"))[0]

    described = [found.settings[f"celery_app_{name}"] for name in ("name", "source", "application", "queues")]
    assert described == ["shop", source, "shop:app", ["jobs"]]
    assert ("\nrich==" in found.pins, "flask" in found.pins) == (True, False)


@only_in_test_all
def test_package_that_requires_a_compiled_driver_is_installed_with_the_wheel(tmp_path):
    project = "[project]\nname = 'shop'\nversion = '1'\ndescription = ''\ndependencies = ['celery', 'psycopg2']\n"
    build = "[build-system]\nrequires = ['flit_core']\nbuild-backend = 'flit_core.buildapi'\n"
    shop = write(tmp_path / "shop", {"pyproject.toml": project + build, "shop.py": INSTANCE})
    (tmp_path / "work").mkdir()

    found = installer.install(str(shop), tmp_path / "work", Answers(python=f"3.{sys.version_info.minor}", is_lab=True))

    assert found.failure is None
    assert {"shop", "psycopg2-binary", "celery-redbeat"} <= {package.name for package in found.distributions()}


SERVICES = f"""
import os, pathlib, redis
URL = os.getenv("DATABASE_URL", "sqlite:///shop.db")
LIMIT = int(os.environ["LIMIT"])
pathlib.Path("logs").mkdir(exist_ok=True)
{INSTANCE}
@celery.task
def count():
    redis.from_url(os.environ["REDIS_URL"])
"""


@only_in_test_all
@pytest.mark.parametrize("is_lab", [False, True])
def test_database_and_redis_are_recognized_without_django(tmp_path, monkeypatch, is_lab):
    # The operator's shell must not supply a variable.
    monkeypatch.setenv("LIMIT", "5")

    found = inspect(tmp_path / "work", {"shop.py": SERVICES}, ["psycopg2"], is_lab=is_lab)

    expected = {"celery_app_check_database": True, "celery_app_cache_url_variables": None, "celery_app_state_folders": ["logs"]}
    if is_lab:
        url = f"postgresql://lab:{found.settings['lab_postgresql_password']}@127.0.0.1:5432/lab"
        expected |= {"celery_app_secret_environment": {"DATABASE_URL": url}, "celery_app_environment": {"LIMIT": "1"}}
    assert {name: found.settings.get(name) for name in expected} == expected
    assert [command.split()[-1] for _, command in found.obstacles] == ["REDIS_URL"] + ([] if is_lab else ["DATABASE_URL", "LIMIT=VALUE"])
    assert preflight_problems(found, tmp_path / "site") == []


def test_source_files_that_a_state_folder_hides_are_named(tmp_path):
    files = {"uploads/avatars/default.png": "image", "uploads/.gitkeep": "", "uploads-old/logo.png": "image"}

    found = inspect(tmp_path, DJANGO | files)

    (entry,) = (text for text in found.unchecked if "state directory replaces" in text)
    assert entry.endswith(": uploads/avatars/default.png.")


def application(*lines):
    return {"shop.py": "\n".join(["import os", INSTANCE, *lines, TASK])}


@pytest.mark.parametrize(
    "check",
    [
        "if os.getenv('SHOP_STAGE') != 'live': raise RuntimeError('shop.stage must be live')",
        *slow_cases(
            "if os.environ['SHOP_STAGE'] != 'live': raise RuntimeError('unknown stage')", "assert os.environ['SHOP_STAGE'] == 'live'"
        ),
    ],
)
def test_placeholder_that_the_application_rejects_is_not_written(tmp_path, check):
    found = inspect(tmp_path, application(check), is_lab=True)

    assert [bool(re.search("\nUnset variables.*SHOP_STAGE", text)) for text, _ in found.obstacles] == [True]
    assert "celery_app_environment" not in found.settings


def test_unnecessary_guessed_value_is_dropped(tmp_path):
    check = "if not os.getenv('REGION'): raise RuntimeError('REGION is required; LIMIT is optional')"
    found = inspect(tmp_path, application("int(os.getenv('LIMIT', 2048))", check), is_lab=True)

    assert list(found.settings["celery_app_environment"]) == ["REGION"]


def test_withheld_database_does_not_hide_the_real_error(tmp_path):
    lines = "if not os.getenv('DATABASE_URL'): raise ValueError('cannot parse the URL')", "import build_stamp"
    (obstacle,) = inspect(tmp_path, application(*lines), ["psycopg2"], is_lab=True).obstacles

    assert "No module named 'build_stamp'" in obstacle.text
    assert "celery_app_lock_extras" in obstacle.text


def test_failure_is_reported_without_placeholder_values(tmp_path):
    lines = "os.getenv('SERVER_EMAIL')", "if os.environ['EMAIL_URL'] != 'smtp:': raise RuntimeError('Invalid email schema')"
    (obstacle,) = inspect(tmp_path, application(*lines), is_lab=True).obstacles

    assert obstacle.text.splitlines()[1:3] == ["KeyError: 'EMAIL_URL'", f"shop.py:6: {lines[1]}"]
    assert "the last one first: EMAIL_URL, SERVER_EMAIL\n" in obstacle.text
    assert "placeholders for EMAIL_URL: RuntimeError: Invalid email schema\n" in obstacle.text
    assert obstacle.command == ""


@pytest.mark.parametrize(
    ("name", "failure"),
    [
        ("USAGE_CACHE", "raise OSError('libtiles')"),
        *slow_cases(("FILTER", "raise OSError('libtiles')"), ("LOG_DIR", "open('/opt/libtiles', 'a')")),
    ],
)
def test_error_caused_by_a_guess_does_not_replace_the_real_error(tmp_path, failure, name):
    lines = "os.environ['SECRET_KEY']", f"assert os.getenv('{name}', 'on') == 'on'", failure
    found = inspect(tmp_path, application(*lines), is_lab=True)

    assert ["libtiles" in text for text, _ in found.obstacles] == [True]
    assert "celery_app_environment" not in found.settings


def test_failure_has_its_root_cause_but_no_options_of_libraries(tmp_path):
    library = "import os\ndef configure(name):\n    os.getenv('LIBRARY_COLOUR'), os.getenv(name)\n    try: 1 / 0\n"
    library += "    except Exception: raise RuntimeError('invalid')\n"
    write(tmp_path, {"packages/library.py": library})
    files = application("import library", "os.getenv('SHOP_' + 'ZONE'.lower().upper())", "library.configure('REGION')")

    (obstacle,) = inspect(tmp_path, files, variables={"PYTHONPATH": str(tmp_path / "packages")}).obstacles

    assert obstacle.text.splitlines()[1:3] == ["RuntimeError: invalid", "Root cause: ZeroDivisionError: division by zero"]
    assert "the last one first: REGION, SHOP_ZONE\n" in obstacle.text


def test_subprocess_and_handled_import_error_do_not_hide_the_root_cause(tmp_path):
    files = application(
        "import subprocess",
        "subprocess.run(['true'])",
        "try:\n    import optional_library\nexcept ImportError:\n    import missing_library",
    )

    (obstacle,) = inspect(tmp_path, files).obstacles

    assert ("missing_library" in obstacle.text, "optional_library" in obstacle.text) == (True, False)


def test_trial_run_uses_the_import_path_of_a_release(tmp_path):
    files = application("import subprocess, sys", "subprocess.run([sys.executable, '-I', '-c', 'import models, helpers'], check=True)")
    files |= {"models.py": "", "lib/helpers.py": "import os\nassert 'PYTHONPATH' not in os.environ"}

    assert inspect(tmp_path, files, inventory={"celery_app_python_path": ["lib"]}).obstacles == []


def test_lab_keeps_the_form_of_the_addresses_that_it_replaces(tmp_path):
    given = {"DATABASE_URL": "postgis://shop:hunter2@db/shop", "DB_SERVER": "postgresql://db", "MONGO_URL": "mongodb://db:27018/shop?key=x"}
    stand_ins = importing.stand_ins(given | {"DB_PASSWORD": "hunter2"})
    files = application(*(f"os.environ['{name}']" for name in given))

    found = inspect(tmp_path, files, ["psycopg2"], is_lab=True, stand_ins=stand_ins).settings

    schemes = {name: url.partition(":")[0] for name, url in found["celery_app_secret_environment"].items() if "://" in url}
    assert schemes == {"DATABASE_URL": "postgis", "DB_SERVER": "postgresql"}
    assert found["celery_app_environment"] == {"MONGO_URL": "mongodb://placeholder.invalid:27018/0"}
    assert "hunter2" not in str(stand_ins)


@pytest.mark.parametrize(("host", "is_fixed"), [("os.environ.copy().get('DB_HOST', 'localhost')", False), ("'db.shop.invalid'", True)])
def test_lab_replaces_a_withheld_database_variable_only_if_it_changes_the_address(tmp_path, host, is_fixed):
    settings = f"import os\nDATABASES = {{'default': {{'ENGINE': 'shop.postgresql', 'HOST': {host}}}}}"
    files = DEVELOPMENT | {"shop/settings/production.py": settings}

    found = inspect(tmp_path, files, ["psycopg2"], is_lab=True, stand_ins=importing.stand_ins({"DB_HOST": "db"}))

    assert ("found no variable that changes this address" in str(found.obstacles), "DB_HOST" not in found.variables()) == (
        is_fixed,
        is_fixed,
    )


def test_explicit_settings_module_is_not_described_as_a_guess(tmp_path):
    found = inspect(tmp_path, DEVELOPMENT | {"shop/eu.py": "1 / 0"}, variables={"DJANGO_SETTINGS_MODULE": "shop.eu"})

    assert ("celery_app_environment" in found.settings, "a guess" in found.obstacles[0].text) == (False, False)


def test_given_command_replaces_the_launch_files(tmp_path):
    files = {"web-shop/celery.py": f"import os\nos.environ['REGION']\n{INSTANCE}", "other.py": INSTANCE + TASK}
    files |= {"web-shop/__init__.py": "", "chores.py": "import celery\n@celery.shared_task\ndef tidy(): pass"}
    files["Procfile"] = "worker: celery -A other worker -Q old"

    found = inspect(tmp_path / "work", files, workers=["REGION=eu celery -A web-shop worker -I chores --time-limit 30"])

    assert (found.questions, found.obstacles, "such as chores.tidy" in str(found.summary)) == ([], [], True)
    assert [found.settings[f"celery_app_{name}"] for name in ("application", "queues", "environment")] == [
        "web-shop",
        ["celery"],
        {"REGION": "eu"},
    ]
    assert preflight_problems(found, tmp_path / "site") == []


FRAGMENT = {
    "shop/__init__.py": "",
    "shop/celery.py": DEVELOPMENT["shop/celery.py"].replace(".dev", "") + "celery.autodiscover_tasks()",
    "shop/settings/__init__.py": "from .production import *\nINSTALLED_APPS = ['orders']",
    "shop/settings/production.py": "ALLOWED_HOSTS = ['shop.example.org']",
    "orders/tasks.py": "from celery import shared_task\n@shared_task\ndef ship(): pass",
}


def test_settings_module_without_tasks_prompts_a_choice_of_modules(tmp_path):
    found = inspect(tmp_path, FRAGMENT)

    assert [question.choices for question in found.questions] == [["shop.settings", "shop.settings.production"]]


def test_failing_settings_module_is_reported_and_not_replaced_with_development_settings(tmp_path):
    found = inspect(tmp_path, DEVELOPMENT | {"shop/settings/production.py": "1 / 0"})

    assert "celery_app_environment" not in found.settings
    assert "shop/settings/production.py:1: 1 / 0" in found.obstacles[0].text


def test_applications_redis_url_is_requested_and_never_guessed(tmp_path):
    lines = "import redis", "url, _ = os.getenv('REDIS_URL'), os.getenv('LOG_FILE')", "redis.from_url(url)"
    found = inspect(tmp_path, application(*lines, "os.getenv('REDBEAT_REDIS_URL')"))

    assert [command for _, command in found.obstacles] == ["celery-stack variables set REDIS_URL"]
    assert "celery_app_cache_url_variables" not in found.settings


def test_unset_variables_omit_those_of_libraries_and_other_services(tmp_path):
    files = application("import sentry_sdk", "os.getenv('REGION'), sentry_sdk.init(dsn='')", "def charge(): os.environ['BILLING_ACCOUNT']")
    found = inspect(tmp_path, files | {".env.example": "BILLING_ACCOUNT=1\nGRAFANA_USER=admin\n"})

    (remark,) = (text for text in (*found.undecided, *found.unchecked) if text.startswith("Environment"))
    assert remark.endswith(": BILLING_ACCOUNT.")


def test_extension_that_the_labs_debian_lacks_is_an_obstacle(tmp_path):
    found = inspect(tmp_path, application("os.environ['DATABASE_URL']"), ["psycopg2", "pgvector"], is_lab=True, python="3.11")

    assert ["extension vector, for which init knows no package in bookworm" in text for text, _ in found.obstacles] == [True]


def test_compilation_at_run_time_needs_its_allowance(tmp_path):
    compiles = "import mmap\ntry: mmap.mmap(-1, 4096, prot=7)\nexcept OSError: raise OSError('cannot allocate executable memory')"
    refused = inspect(tmp_path / "refused", application(compiles)).obstacles
    allowed = inspect(tmp_path / "allowed", application(compiles), inventory={"celery_app_sandbox_allow": ["jit"]}).obstacles

    can_refuse = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 3)
    assert (["add jit to celery_app_sandbox_allow" in obstacle.text for obstacle in refused], allowed) == ([True] * can_refuse, [])


def test_write_outside_the_sandbox_is_an_obstacle(tmp_path):
    (obstacle,) = inspect(tmp_path, application("open('/opt/missing-shop/shop.log', 'a')")).obstacles

    assert ("celery_app_writable_paths" in obstacle.text, "/opt/missing-shop/shop.log" in obstacle.text, obstacle.command) == (
        True,
        True,
        "",
    )


def test_production_settings_are_found_and_directories_of_an_image_are_moved(tmp_path):
    settings = """import os
INSTALLED_APPS, STATIC_URL = ['django.contrib.staticfiles'], '/static/'
STATIC_ROOT, MEDIA_ROOT = os.getenv('STATIC_ROOT', '/home/shop/static'), '/home/shop/media'
"""
    found = inspect(tmp_path, DEVELOPMENT | {"shop/settings/production.py": settings, "locale/de/LC_MESSAGES/django.po": ""})

    expected = {"DJANGO_SETTINGS_MODULE": "shop.settings.production", "STATIC_ROOT": "/var/lib/celery/talks/static"}
    assert found.settings["celery_app_environment"] == expected
    assert found.settings["celery_app_build_commands"] == ["python -m django collectstatic --noinput", "python -m django compilemessages"]
    assert "MEDIA_ROOT is /home/shop/media, where tasks cannot write" in str(found.unchecked)


def test_all_settings_that_are_not_carried_over_are_listed(tmp_path):
    files = application("import redis", "os.getenv('REDIS_HOST'), os.getenv('ENV_TYPE')", "def order(lane): mail.apply_async(queue=lane)")
    files |= {"Dockerfile": "RUN apt-get install libpq5 libpango-1.0-0", "compose.yml": "services:\n  queue:\n    image: rabbitmq:4\n"}

    text = "\n".join(inspect(tmp_path, files, ["psycopg"], variables={"REDIS_PORT": "6379"}).unchecked)

    expected = ["Dockerfile installs some", "compose.yml names RabbitMQ", "computes `queue=`"]
    assert [part for part in (*expected, "variables set REDIS_HOST=VALUE") if part not in text] == []


@only_in_test_all
def test_lab_supplies_nested_variables_and_turns_sentry_off(tmp_path):
    files = application(
        "import redis, sentry_sdk, subprocess",
        # The instrumentation must not break these ways of reading the environment.
        "subprocess.run(['true']), os.environb.get(b'SHOP_REGION')",
        "os.environ['APP__DATABASE__URL'], redis.from_url(os.getenv('APP__CACHE__URL'))",
        "sentry_sdk.init(dsn=os.environ['SENTRY_DSN'])",
    )

    found = inspect(tmp_path, files, ["psycopg2", "pgvector"], is_lab=True)

    assert (found.obstacles, "1, such as shop.mail" in str(found.summary)) == ([], True)
    assert found.settings["celery_app_environment"] == {"SENTRY_DSN": ""}
    assert found.settings["celery_app_cache_url_variables"] == ["APP__CACHE__URL"]
    assert list(found.settings["celery_app_secret_environment"]) == ["APP__DATABASE__URL"]
    assert found.settings["lab_postgresql_extensions"] == ["vector"]


def test_failure_to_describe_the_application_is_not_reported_as_an_obstacle(tmp_path):
    found = inspect(tmp_path, DEVELOPMENT | {"shop/settings/production.py": "CACHES = None"})

    assert found.obstacles == []
    assert "1, such as shop.celery.mail" in str(found.summary)
    assert "init could not read Django's settings" in str(found.unchecked)


def test_error_is_shown_instead_of_a_question(tmp_path):
    found = inspect(tmp_path, FACTORY | {"shop/__init__.py": "RATE = undefined_rate"})

    assert (found.questions, "several Celery applications" in str(found.undecided)) == ([], False)
    assert "undefined_rate" in found.obstacles[0].text


def test_question_shows_the_import_error_of_the_most_likely_module(tmp_path):
    found = inspect(tmp_path, {"shop.py": INSTANCE + TASK, "celery_worker.py": "from shop import celery\nundefined_rate"})

    assert ["undefined_rate" in question.problem for question in found.questions] == [True]


def test_conflicting_files_are_an_obstacle_until_one_is_chosen(tmp_path):
    found = inspect(tmp_path, application() | {"Procfile": "w: celery -A shop worker -c 8", "Procfile.uat": "w: celery -A shop worker -c1"})

    assert [question.choices for question in found.questions] == [["Procfile", "Procfile.uat"]]
    assert ["--launch-file" in text for text, _ in found.obstacles] == [True]


@pytest.mark.skipif(not loading._isolation(), reason="needs unshare")
def test_import_that_needs_the_network_fails_until_the_network_option_is_given(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as server:
        connects = f"import socket\ntry: socket.create_connection({server.getsockname()})\nexcept OSError: raise RuntimeError from None"
        (obstacle,) = inspect(tmp_path / "isolated", application(connects), is_lab=True).obstacles
        connected = inspect(tmp_path / "connected", application(connects), is_lab=True, network=True)

    assert [part for part in ("has no network", "add --network", "read-only") if part not in obstacle.text] == []
    assert connected.obstacles == []


@pytest.mark.parametrize(
    ("name", "given", "withheld"),
    [
        ("DB_HOST", {"DB_TYPE": "postgresql"}, "db"),
        ("SHOP_STORE", {}, "postgresql://db/shop"),
    ],
)
def test_lab_replaces_a_withheld_database_with_its_own(tmp_path, name, given, withheld):
    files = application(f"def connect(): return os.environ.copy()['{name}']")

    found = inspect(tmp_path, files, ["psycopg2"], is_lab=True, variables=given, stand_ins=importing.stand_ins({name: withheld}))

    assert ("lab_postgresql_password" in found.settings, name in found.variables()) == (True, True)


def test_lab_gets_postgresql_for_the_cffi_driver(tmp_path):
    found = inspect(tmp_path, application("os.getenv('DATABASE_URL')"), ["psycopg2cffi"], is_lab=True)

    assert "lab_postgresql_password" in found.settings
    assert "libpq-dev" in found.settings["celery_app_build_packages"]


@pytest.mark.parametrize(("compiled", "needs_headers"), [(["psycopg2_binary"], True), (["SQLAlchemy"], False)])
def test_binary_driver_without_a_wheel_gets_its_headers(compiled, needs_headers):
    settings = native.debian_packages({"psycopg2-binary", "sqlalchemy"}, compiled)

    assert ("libpq-dev" in settings["celery_app_build_packages"], "celery_app_packages" in settings) == (needs_headers, needs_headers)


def test_blank_address_is_not_treated_as_a_database(tmp_path):
    found = inspect(tmp_path, application("os.environ['DATABASE_URL']"), ["psycopg2"], variables={"DATABASE_URL": ""})

    assert [command for _, command in found.obstacles] == ["celery-stack variables set DATABASE_URL"]


@pytest.mark.parametrize(
    ("heads", "expected"),
    [("INFO [alembic] no heads", None), ("a1 (head)", ["alembic upgrade head"]), ("a1 (x) (head)\nb2 (head)", ["alembic upgrade heads"])],
)
def test_alembic_runs_only_if_it_has_revisions(tmp_path, heads, expected):
    write(tmp_path, {"release/venv/bin/alembic": f"#!/bin/sh\necho '{heads}'\n"})
    (tmp_path / "release/venv/bin/alembic").chmod(0o755)

    assert inspect(tmp_path, application() | {"alembic.ini": ""}).settings.get("celery_app_deploy_commands") == expected


def test_django_project_without_migrations_is_not_migrated(tmp_path):
    settings = "DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': ':memory:'}}"

    assert "celery_app_deploy_commands" not in inspect(tmp_path, DEVELOPMENT | {"shop/settings/dev.py": settings}).settings


def test_task_module_that_is_imported_under_another_name_is_not_missed(tmp_path):
    files = application("import sys", "sys.path.append(os.path.abspath('apps'))", "import chores")
    files["apps/chores.py"] = "from celery import shared_task\n@shared_task\ndef tidy(): pass"

    assert "did not import" not in str(inspect(tmp_path, files).unchecked)


def django_project(*settings):
    return DEVELOPMENT | {"shop/settings/production.py": "\n".join(("import os", *settings))}


def test_variables_are_found_in_settings_that_extend_library_settings(tmp_path):
    libraries = {
        "framework.py": "import os, driver\nSECRET_KEY = os.environ['SECRET_KEY']\n",
        "driver.py": "import os\nos.getenv('DB_HOST')\n",
    }
    write(tmp_path / "packages", libraries)
    variables = {"PYTHONPATH": str(tmp_path / "packages")}

    found = inspect(tmp_path, django_project("from framework import *"), ["psycopg2"], variables=variables)

    assert found.obstacles == []
    assert list(found.settings["celery_app_secret_environment"]) == ["SECRET_KEY"]


def test_deploy_creates_the_directories_that_init_chooses(tmp_path):
    files = django_project("LOGS = os.getenv('LOGS_PATH', os.getcwd())", "os.environ['REPORT_DATA_DIR']")

    found = inspect(tmp_path, files)

    variables = found.settings["celery_app_environment"]
    assert found.settings["celery_app_writable_paths"] == [variables["LOGS_PATH"], variables["REPORT_DATA_DIR"]]


def test_trial_run_has_the_directories_that_a_deploy_creates(tmp_path):
    files = application("open(os.path.expanduser('~/logs/shop.log'), 'a')")

    assert inspect(tmp_path, files, inventory={"celery_app_writable_paths": ["/var/lib/celery/talks/logs"]}).obstacles == []


def test_database_file_that_the_migration_cannot_write_is_an_obstacle(tmp_path):
    database = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "/srv/shop/shop.db"}}

    (obstacle,) = inspect(tmp_path, django_project("INSTALLED_APPS = ['django.contrib.contenttypes']", f"DATABASES = {database}")).obstacles

    assert "/srv/shop/shop.db, where tasks cannot write" in obstacle.text


@only_in_test_all
def test_lab_finds_the_password_variable_regardless_of_its_name(tmp_path):
    files = django_project(
        "login = {key: os.getenv(f'DB_{key}') for key in ('HOST', 'NAME', 'USER')}",
        "DATABASES = {'default': {'ENGINE': 'shop.postgresql', 'PASSWORD': os.getenv('DB_CREDENTIAL'), **login}}",
        "timeout = int(os.getenv('DB_TIMEOUT', 1))",
    )

    settings = inspect(tmp_path, files, ["psycopg2"], is_lab=True).settings

    assert settings["celery_app_secret_environment"] == {"DB_CREDENTIAL": settings["lab_postgresql_password"]}
    assert "DB_TIMEOUT" not in settings["celery_app_environment"]


def test_lab_provides_no_postgresql_for_another_database_engine(tmp_path):
    files = django_project("DATABASES = {'default': {'ENGINE': 'shop.mysql', 'HOST': os.getenv('DB_HOST')}}")

    found = inspect(tmp_path, files, ["psycopg2", "mysqlclient"], is_lab=True)

    assert "lab_postgresql_password" not in found.settings
    assert [obstacle.command for obstacle in found.obstacles] == ["celery-stack variables set DB_HOST=VALUE"]


def test_failure_names_the_variables_that_only_the_launch_files_set(tmp_path):
    script = "export JOBS_ENABLED=true UNUSED=1\ncelery -A shop worker\n"
    files = application("os.getenv('OTHER')", "if not os.getenv('JOBS_' + 'ENABLED'): raise RuntimeError('no instance')")

    (obstacle,) = inspect(tmp_path, files | {"start.sh": script}).obstacles

    assert "that your launch files set: JOBS_ENABLED\n" in obstacle.text


def lab(work, files, env_file, packages=("psycopg2",), **options):
    """Inspect an application for a lab, with the variables of a .env file."""
    taken = {name: value for name, value in env_file.items() if not importing.names_server(name, value)}
    stand_ins = importing.stand_ins({name: value for name, value in env_file.items() if name not in taken})
    return inspect(work, files, packages, is_lab=True, variables=taken, imported=(*taken,), stand_ins=stand_ins, **options)


def environment(found):
    """Return a proposal's variables, with PASSWORD for the lab's password."""
    variables = found.settings.get("celery_app_environment", {}) | found.settings.get("celery_app_secret_environment", {})
    return {name: value.replace(found.settings.get("lab_postgresql_password", "\0"), "PASSWORD") for name, value in variables.items()}


def django_database(**parts):
    entries = ", ".join(f"'{key}': {value}" for key, value in parts.items())
    settings = f"DATABASES = {{'default': {{'ENGINE': 'django.db.backends.postgresql', {entries}}}}}"
    return django_project("INSTALLED_APPS = ['django.contrib.contenttypes']", settings)


@pytest.mark.parametrize(
    ("name", "host"), [("DBMS_HOST", "db.invalid"), *slow_cases(("PRIMARY", "db.invalid"), ("DBMS_HOST", "localhost"))]
)
def test_lab_replaces_a_database_whose_variables_have_unfamiliar_names(tmp_path, name, host):
    names = {"HOST": name, "PORT": "DOOR", "NAME": "SCHEMA", "USER": "ACCOUNT", "PASSWORD": "PHRASE"}
    files = django_database(**{key: f"os.environ['{variable}']" for key, variable in names.items()})
    given = {name: host, "DOOR": "6432", "SCHEMA": "shop", "ACCOUNT": "shop", "PHRASE": "hunter2", "TITLE": "shop"}

    found = lab(tmp_path, files, given)

    assert environment(found) == {
        "DJANGO_SETTINGS_MODULE": "shop.settings.production",
        name: "127.0.0.1",
        "DOOR": "5432",
        "SCHEMA": "lab",
        "ACCOUNT": "lab",
        "PHRASE": "PASSWORD",
    }
    assert (found.obstacles, found.settings["celery_app_deploy_commands"]) == ([], ["python -m django migrate --noinput"])


@pytest.mark.parametrize("host", ["db", "localhost"])
def test_address_from_a_given_variable_is_not_reported_as_hard_coded(tmp_path, host):
    found = inspect(tmp_path, django_database(HOST="os.environ['PRIMARY']"), ["psycopg2"], variables={"PRIMARY": host})

    assert (found.obstacles, "celery_app_deploy_commands" in found.settings) == ([], True)


def test_lab_does_not_migrate_a_database_in_its_inventory(tmp_path):
    found = inspect(tmp_path, django_database(HOST="os.environ['PRIMARY']"), ["psycopg2"], is_lab=True, variables={"PRIMARY": "db.invalid"})

    assert (found.obstacles, "celery_app_deploy_commands" in found.settings) == ([], False)
    assert "That address is in PRIMARY" in str(found.unchecked)


def test_lab_does_not_migrate_a_hard_coded_database_beside_an_unused_variable(tmp_path):
    found = lab(tmp_path, django_database(HOST="'db.invalid'", OPTIONS="{'url': os.getenv('DATABASE_URL')}"), {})

    assert ["database at db.invalid" in text for text, _ in found.obstacles] == [True]
    assert "celery_app_deploy_commands" not in found.settings


def install_alembic(work, script):
    write(work, {"release/venv/bin/alembic": f"#!{work}/release/venv/bin/python\nimport sys\n{script}\n"})
    (work / "release/venv/bin/alembic").chmod(0o755)


@pytest.mark.parametrize(
    ("connect", "problem"),
    [
        ("shop.engine.begin().__enter__()", ""),
        ("sqlalchemy.create_engine('postgresql+psycopg2://db.invalid/shop').connect()", "does not supply its database at db.invalid"),
        *slow_cases(
            ("other = sqlalchemy.create_engine('postgresql+psycopg2://db.invalid/shop'); shop.engine.connect()", "database at db.invalid"),
            ("raise KeyError('SCHEMA')", "`alembic current` failed, because it exited with status 1: KeyError: 'SCHEMA'"),
        ),
    ],
)
def test_lab_runs_alembic_only_on_its_own_database(tmp_path, connect, problem):
    install_alembic(tmp_path, f"import sqlalchemy, shop\nif sys.argv[1] == 'heads': print('a1 (head)')\nelse: {connect}")
    url = "f\"postgresql+psycopg2://lab:{os.environ['DBMS_PASSWORD']}@{os.environ['DBMS_HOST']}/lab\""
    files = application("import sqlalchemy", f"engine = sqlalchemy.create_engine({url})") | {"alembic.ini": ""}

    found = lab(tmp_path, files, {"DBMS_HOST": "live.invalid", "DBMS_PASSWORD": "hunter2"})

    assert environment(found) == {"DBMS_HOST": "127.0.0.1", "DBMS_PASSWORD": "PASSWORD"}
    assert found.settings.get("celery_app_deploy_commands") == (None if problem else ["alembic upgrade head"])
    assert problem in " ".join([*found.unchecked, *(text for text, _ in found.obstacles)])


def test_error_of_alembic_is_shown_without_secrets(tmp_path):
    install_alembic(tmp_path, "raise ValueError('no converter for hunter2\\n  Field required [input_value=hunt...r2]\\nSee the manual')")

    found = inspect(tmp_path, application() | {"alembic.ini": ""}, variables={"API_KEY": "hunter2"})

    assert "ValueError: no converter for **** Field required" in str(found.unchecked)
    assert "hunt" not in str(found.unchecked)


ONE_FORM = application(
    "url, host, port, user = (os.getenv(name) for name in ('DATABASE_URL', 'POSTGRES_HOST', 'POSTGRES_PORT', 'POSTGRES_USER'))",
    "if url and (host or user): raise ValueError('two databases')",
    "if not url and not host: raise ValueError('set DATABASE_URL or POSTGRES_HOST')",
)


@only_in_test_all
@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"POSTGRES_HOST": "db"}, {"POSTGRES_HOST", "POSTGRES_USER"}),
        *slow_cases(({"DATABASE_URL": "postgresql://db/shop"}, {"DATABASE_URL"}), ({}, {"DATABASE_URL"})),
    ],
)
def test_lab_gets_the_database_address_in_only_one_form(tmp_path, given, expected):
    found = lab(tmp_path, ONE_FORM, given)

    assert (found.obstacles, found.variables()) == ([], expected)


def test_second_form_of_the_address_does_not_hide_the_real_error(tmp_path):
    files = {"shop.py": ONE_FORM["shop.py"] + "raise RuntimeError('no licence')"}

    (obstacle,) = inspect(tmp_path, files, ["psycopg2"], variables={"POSTGRES_HOST": "db"}).obstacles

    assert "no licence" in obstacle.text


@only_in_test_all
@pytest.mark.parametrize("read", ["os.getenv('DATABASE_URL')", *slow_cases("os.environ['DATABASE_URL']")])
def test_lab_supplies_the_url_that_a_start_script_derives(tmp_path, read):
    assert "DATABASE_URL" in lab(tmp_path, application(read), {"POSTGRES_HOST": "db"}).variables()


def test_lab_gets_placeholders_for_other_servers(tmp_path):
    workers = ["SEARCH_HOST=es.invalid REGION=eu celery -A shop worker"]

    found = lab(tmp_path / "lab", application(), {"BILLING": "https://billing.invalid"}, (), workers=workers)
    real = inspect(tmp_path / "real", application(), workers=workers, stand_ins={"BILLING": "https://placeholder.invalid"})

    assert environment(found) == {"BILLING": "https://placeholder.invalid", "SEARCH_HOST": "placeholder.invalid", "REGION": "eu"}
    assert environment(real) == {"SEARCH_HOST": "es.invalid", "REGION": "eu"}
    assert "now unset: BILLING" in str(real.unchecked)


def test_redis_url_is_recognised_by_its_value(tmp_path):
    files = application("import redis", "def count(): redis.from_url(os.environ.copy()['SHOP_REDIS_HOST'])")

    found = lab(tmp_path, files, {"SHOP_REDIS_HOST": "rediss://cache.invalid:6380"}, ())

    assert [command for _, command in found.obstacles] == ["celery-stack variables set SHOP_REDIS_HOST"]
    assert "Redis:" not in str(found.unchecked)


def test_optional_redis_url_is_not_requested_if_a_redis_host_is_given(tmp_path):
    found = inspect(tmp_path, application("import redis", "os.getenv('REDIS_URL')"), variables={"REDIS_HOST": "cache.invalid"})

    assert found.obstacles == []
