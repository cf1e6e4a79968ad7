"""Each test provokes a message of `celery-platform`, runs the command that it prints, and sees the problem gone."""

from __future__ import annotations

import os
import re
import shlex

import pytest

from support.advice import printed_command
from support.shop import letter, shop, store_of
from support.sites import Site, cli

__all__ = ["shop"]
pytestmark = pytest.mark.parametrize("shop", ["redis"], indirect=True)


def follow(site: Site, command: str) -> str:
    program, *arguments = shlex.split(command)
    assert program == "celery-platform"
    return cli(site, *arguments).stdout


def test_invalid_encryption_key_is_replaced(shop: Site) -> None:
    shop.set(encryption="on")
    shop.secret(encryption_keys="not a key")
    refusal = cli(shop, "queues", status=os.EX_CONFIG).stderr

    shop.secret(encryption_keys=follow(shop, printed_command(refusal, "ENCRYPTION_KEYS")))

    cli(shop, "queues")


def test_dead_letters_of_a_removed_task_are_purged(shop: Site) -> None:
    store_of(shop.producer()).add(letter(task="removed"))
    refusal = cli(shop, "check", "--waiting", status=1).stderr
    purge = printed_command(refusal, "` and ").replace("NAME", "removed")

    question = cli(shop, *shlex.split(purge)[1:], status=1, input="").stderr
    (option,) = re.findall(r"Add (--\w+) to confirm", question)
    follow(shop, f"{purge} {option}")

    cli(shop, "check", "--waiting")


def test_set_aside_tasks_of_a_removed_task_are_deleted(shop: Site) -> None:
    shop.producer().send_task("removed")
    cli(shop, "backlog", "set-aside", "removed", "--yes")
    refusal = cli(shop, "check", "--waiting", status=1).stderr

    follow(shop, printed_command(refusal, "Remove set-aside tasks").replace("NAME", "removed") + " --yes")

    cli(shop, "check", "--waiting")
