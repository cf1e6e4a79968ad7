"""The check that decides whether a project stays installed in place."""

import json
import subprocess
import sys

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import python_probe

from support.build_site import write

INSTALLED_IN_PLACE = {
    "site/shop-1.dist-info/METADATA": "Name: shop\nVersion: 1\n",
    "site/shop-1.dist-info/RECORD": "shop.pth,,\n",
    "site/shop-1.dist-info/direct_url.json": '{"dir_info": {"editable": true}}',
    # The project imports this package as `src.shop`, which needs no src/__init__.py.
    "app/src/shop/__init__.py": "",
}


@pytest.mark.parametrize(("line", "expected"), [("../app", True), ("import json", True), ("import missing_import_hook", False)])
def test_only_a_broken_import_hook_rejects_an_installation_in_place(tmp_path, line, expected):
    write(tmp_path, INSTALLED_IN_PLACE | {"site/shop.pth": line})
    command = [sys.executable, "-S", "-P", python_probe.__file__, "is-importable"]

    output = subprocess.check_output(command, cwd=tmp_path, env={"PYTHONPATH": str(tmp_path / "site")})

    assert json.loads(output) is expected
