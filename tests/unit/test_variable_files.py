"""Edits of an application's variables keep the rest of the inventory, also when they are interrupted."""

import pytest
from ansible.parsing.dataloader import DataLoader
from ansible.template import Templar
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories import application_environment, variable_files

MAIN = """---
queues:   [a,b]  # unusual spacing
celery_app_environment:
    REGION: eu  # the nearest
    OLD: "1"
    # Explains LEVEL.
    LEVEL: info

# Explains the secrets.
celery_app_secret_environment: &secrets
  TOKEN: "{{ vault_token }}"
  SHARED: "{{ vault_shared }}"
celery_producer_secret_environment: *secrets
redis_requirepass: "{{ vault_shared }}"
"""


@pytest.fixture
def opened(tmp_path):
    (tmp_path / "main.yml").write_text(MAIN)
    (tmp_path / "vault.yml").write_text("# Secrets\nvault_token: first\nvault_shared: common\n")
    places = dict.fromkeys(application_environment.SETTINGS, tmp_path / "main.yml")
    return lambda: application_environment.ApplicationEnvironment(places, tmp_path / "vault.yml", [], [])


def evaluated(folder):
    main, vault = (DataLoader().load_from_file(str(folder / name), trusted_as_template=True) for name in ("main.yml", "vault.yml"))
    return Templar(variables=vault).template(main)


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_only_the_changed_lines_differ(opened, tmp_path, newline):
    (tmp_path / "main.yml").write_text(MAIN, newline=newline)
    variables = opened()

    variables.set("REGION", "us", is_secret=False)
    variables.unset("OLD")
    variables.set("NEW", "no", is_secret=False)
    variables.save()

    expected = MAIN.replace("eu  #", "us  #").replace('    OLD: "1"\n', "").replace("info\n", 'info\n    NEW: "no"\n')
    assert (tmp_path / "main.yml").read_bytes().decode() == expected.replace("\n", newline)


@pytest.mark.parametrize("is_secret", [False, True])
@pytest.mark.parametrize("value", ["0644", "1.10", "12:30", "~", " a: #b ", "{{ 7 * 7 }} {# {%", "two\n# lines\n", "'\"\\ ü😀"])
def test_ansible_reads_the_value_unchanged(opened, tmp_path, value, is_secret):
    variables = opened()
    variables.set("TOKEN", value, is_secret=is_secret)
    variables.save()

    found = [evaluated(tmp_path)[name].get("TOKEN") for name in ("celery_app_environment", "celery_producer_secret_environment")]
    assert found == ([None, value] if is_secret else [value, None])
    assert "first" not in (tmp_path / "vault.yml").read_text()


def test_secret_that_another_setting_uses_is_kept(opened, tmp_path):
    variables = opened()
    variables.set("SHARED", "own", is_secret=True)
    variables.unset("SHARED")
    variables.unset("TOKEN")
    variables.save()

    assert (tmp_path / "vault.yml").read_text() == "# Secrets\nvault_shared: common\n"
    assert evaluated(tmp_path)["celery_producer_secret_environment"] == {}


@pytest.mark.parametrize("writes", [0, 1, 2])
def test_interruption_leaves_the_old_or_the_new_variables(opened, tmp_path, monkeypatch, writes):
    variables, allowed = opened(), [variable_files.replace] * writes
    monkeypatch.setattr(variable_files, "replace", lambda *arguments: allowed.pop()(*arguments))
    variables.set("KEY", "new", is_secret=True)
    variables.unset("TOKEN")

    with pytest.raises(IndexError):
        variables.save()

    expected = {"KEY": "new"} if writes == 2 else {"TOKEN": "first"}
    assert evaluated(tmp_path)["celery_app_secret_environment"] == expected | {"SHARED": "common"}


@pytest.mark.parametrize("text", ['celery_app_environment: "{{ shared }}"', "shared: &a {A: b}\ncelery_app_environment: *a"])
def test_computed_mapping_is_refused(opened, tmp_path, text):
    (tmp_path / "main.yml").write_text(text)

    with pytest.raises(variable_files.EditError, match="only an editor can change"):
        opened().set("REGION", "us", is_secret=False)
