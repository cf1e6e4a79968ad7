"""The file in which `secrets` refers to a new secret. tests/integration/test_needed_secrets.py covers the survey of the inventory."""

import pytest
from ansible.parsing.dataloader import DataLoader
from ansible_collections.celery_platform.stack.plugins.plugin_utils.check_settings import secrets_plan
from ansible_collections.celery_platform.stack.plugins.plugin_utils.check_settings.secrets_survey import Need, Survey
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories.vault_files import Target


@pytest.mark.parametrize("is_shared", [False, True])
def test_reference_is_added_to_the_vault_if_another_environment_reads_the_settings(tmp_path, monkeypatch, is_shared):
    inventory = tmp_path / "inventories/staging"
    main, other = (inventory.with_name(name) / "group_vars/all/main.yml" for name in ("staging", "production"))
    for file in (main, other):
        file.parent.mkdir(parents=True)
        (file.parents[2] / "hosts.ini").write_text("[redis]\none\n")
        file.write_text("celery_app_name: shop\n")
    if is_shared:
        main.unlink()
        main.symlink_to(other)
    monkeypatch.setattr(secrets_plan, "survey", lambda *_: Survey([Need("vault_redis", "redis_requirepass")], has_hosts=True))
    target = Target(main.with_name("vault.yml"), main.with_name("vault.yml.example"), [main], {})

    plan = secrets_plan.Plan(target, [inventory], DataLoader(), (), (), surveys=True)
    plan.save()

    assert plan.in_vault == ({"redis_requirepass": "{{ vault_redis }}"} if is_shared else {})
    assert ("redis_requirepass" in main.read_text()) is not is_shared
    assert other.read_text() == "celery_app_name: shop\n"
