"""The commands that show stored tasks mask the values of `secret_variables`."""

import json
from dataclasses import replace

import pytest

from celery_platform._core.masking import masked
from celery_platform.settings import MASK
from support.shop import letter, shop, store_of
from support.sites import cli

__all__ = ["shop"]
SECRET = 'k3y"with\\escapes-é'


def test_masking_keeps_the_structure_and_other_values():
    value = [{"4711": 4711, "token": "public"}, ("a 4711", 1.5, None, True)]
    assert masked(value, lambda text: text.replace("4711", MASK)) == [{MASK: MASK, "token": "public"}, [f"a {MASK}", 1.5, None, True]]


@pytest.mark.slow
@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_commands_mask_secret_variables(shop):
    shop.environment["API_KEY"] = SECRET
    shop.set(secret_variables='["API_KEY"]')
    body = json.dumps([[SECRET], {"nested": {"value": SECRET}}, {}]).encode()
    original = replace(letter().original, body=body)
    store_of(shop.producer()).add(letter(message=f"bad key {SECRET}", traceback=f"KeyError: {SECRET!r}", original=original))
    sender = f"from celery_platform.worker import app; app.send_task('echo', [{SECRET!r}], task_id='2', countdown=3000)"
    shop.run("python", "-c", sender)
    for line, count in (("dead-letters list --arguments", 3), ("dead-letters show 1 --arguments", 4), ("scheduled show 2", 1)):
        for options in ([], ["--json"]):
            output = cli(shop, *line.split(), *options).stdout
            assert ("k3y" in output, output.count(MASK)) == (False, count), output
