"""Coroutines under gevent, where all greenlets share the state that asyncio keeps for a native thread."""

import os
import subprocess
import sys

from support import REPOSITORY

PROGRAM = """
from gevent import monkey

monkey.patch_all()

import asyncio, time
import gevent
from celery_platform._execution.event_loops import run

async def add(a, b):
    return a + b

async def nested():
    return run(add(1, 2))

async def blocks():
    task = asyncio.current_task()
    time.sleep(0.1)
    return asyncio.current_task() is task

def own_loop():
    time.sleep(0.05)
    return asyncio.run(add(3, 4))

greenlets = [gevent.spawn(run, blocks()), gevent.spawn(own_loop), gevent.spawn(run, nested())]
print([greenlet.get(timeout=20) for greenlet in greenlets])
"""


def test_blocked_coroutine_leaves_asyncio_usable_in_other_greenlets():
    environment = os.environ | {"PYTHONPATH": str(REPOSITORY / "runtime/src")}

    assert subprocess.check_output([sys.executable, "-c", PROGRAM], env=environment, text=True, timeout=120) == "[True, 7, 3]\n"
