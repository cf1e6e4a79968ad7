"""Application containers run under runc: with crun, AppArmor denies the signals that enforce time limits."""

import re
import shlex

import pytest
import yaml
from ansible.template import Templar, trust_as_template

from support import REPOSITORY, preflight


def container_site(folder, *options):
    settings = {"celery_app_runtime": "container", "celery_app_image": "registry.example/shop:1"}
    return preflight.site(folder, celery_app_podman_options=list(options), **settings)


def test_units_and_celery_exec_name_runc_and_keep_the_sandbox(tmp_path):
    site = container_site(tmp_path)
    unit = re.search(r"(?m)^PodmanArgs=(.*)$", site.render("common/templates/container.conf.j2"))[1]

    for command in (unit, site.render("celery_app/templates/run.j2")):
        assert {"--runtime=runc", "--security-opt=no-new-privileges"} <= set(shlex.split(command, comments=True))
        assert "unconfined" not in command


def test_host_groups_are_given_by_id(tmp_path):
    """Podman would look up a name in the image, which lacks the host's groups."""
    found = {"results": [{"ansible_facts": {"getent_group": {"uploads": ["x", "1234", ""]}}}]}
    settings = {"celery_app_runtime": "container", "celery_app_image": "registry.example/shop:1", "celery_app_shared_group": "uploads"}
    site = preflight.site(tmp_path, **settings, **{"__celery_app_groups": found})

    for template in ("common/templates/container.conf.j2", "celery_app/templates/run.j2"):
        assert re.findall(r"--group-add=(\w+)", site.render(template)) == ["1234"]


def test_runc_is_installed_without_crun(tmp_path):
    """Podman prefers crun, so installing it would change the runtime of the host's other containers."""
    packages = container_site(tmp_path).value("__celery_app.packages")

    assert "runc" in packages
    assert "crun" not in packages


@pytest.mark.parametrize("options", [["--cgroups=disabled"], ["--cgroups", "disabled"], ["--runtime=runsc"], ["--runtime", "crun"]])
def test_options_that_need_another_runtime_are_respected(tmp_path, options):
    site = container_site(tmp_path, "--device=/dev/dri", *options)

    assert "--runtime=runc" not in site.value("__celery_app.podman_options")
    assert "runc" not in site.value("__celery_app.packages")


@pytest.mark.parametrize(("signal_test", "runtime"), [(0, None), (1, "runc")])
def test_compose_names_runc_where_the_default_runtime_denies_signals(tmp_path, signal_test, runtime):
    found = {"__celery_app_pack": {"id": "1"}, "__image_pulls": {"results": []}, "__compose_signals": {"rc": signal_test}}
    site = preflight.site(tmp_path, celery_monitor_redis_password=preflight.SECRET, celery_flower_users=[], **found)

    services = yaml.safe_load(site.render("compose/templates/compose.yml.j2"))["services"].values()

    assert {service.get("runtime") for service in services} == {runtime}


@pytest.mark.parametrize("in_container", [False, True])
def test_new_host_runs_build_commands_only_without_containers(in_container):
    """The module needs python3-packaging, which a container's host lacks."""
    tasks = yaml.safe_load((REPOSITORY / "roles/celery_app/tasks/check.yml").read_text())
    conditions = next(task["when"] for task in tasks if "celery_platform.stack._build_commands" in task)
    application = {"joins": True, "keeps_release": False, "in_container": in_container}
    templar = Templar(variables={"celery_app_build_commands": [], "__celery_app": application})

    runs = all(templar.evaluate_conditional(trust_as_template(condition)) for condition in conditions)

    assert runs is not in_container
