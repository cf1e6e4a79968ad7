"""A task sees its own code as it wrote it, also under retries, breakers and rate limits; base classes that await keep working."""

import asyncio
import functools
import inspect
import sys

from asgiref.sync import async_to_sync
from celery import Celery, Task, current_task
from probe import note, notes, outcome, worker

SITE = {"settings": {"retry_tasks": '["*"]', "breakers": '{"*": {"failures": 100}}', "rate_limits": '{"*": "1000/s"}'}}
app = Celery("introspection")
own_loop = functools.cache(asyncio.new_event_loop)


class Runs(Task):
    def __call__(self, *args, **kwargs):
        if inspect.iscoroutinefunction(self.run):
            return asyncio.run(self.run(*args, **kwargs))
        return self.run(*args, **kwargs)


class Adapts(Task):
    def __call__(self, *args, **kwargs):
        return async_to_sync(self.run)(*args, **kwargs)


class OwnLoop(Task):
    def __call__(self, *args, **kwargs):
        return own_loop().run_until_complete(super().__call__(*args, **kwargs))


class Collects(Task):
    def __call__(self, *args, **kwargs):
        return list(self.run(*args, **kwargs)) if inspect.isgeneratorfunction(self.run) else "not a generator function"


class Translates(Task):
    def __call__(self, *args, **kwargs):
        try:
            return self.run(*args, **kwargs)
        except (ConnectionError, SystemExit) as error:
            return f"handled {type(error).__name__}"


@app.task(base=Runs, bind=True)
async def runs(self, value):
    await asyncio.sleep(0)
    return value, self.request.retries, current_task.name if current_task else None


@app.task(base=Runs, ignore_result=True)
async def ignored():
    note("ignored", "ran")


@app.task(base=Adapts)
async def adapts(value):
    return value


@app.task(base=OwnLoop)
async def on_own_loop():
    return asyncio.get_running_loop() is own_loop()


@app.task(base=Collects)
def collects(count):
    yield from range(count)


@app.task(base=Translates)
def translates(exits):
    if exits:
        sys.exit(3)
    raise ConnectionError


@app.task(bind=True, autoretry_for=(KeyError,), default_retry_delay=0)
def retried(self, value: int = 1, *, flag=False):
    if not self.request.retries:
        raise KeyError
    return self.request.retries


@app.task
def keywords(run, func, task, body):
    return run, func, task, body


class ByClass(Task):
    name = "introspection.by_class"

    def run(self, first, /, second=2, *rest, **more):
        """Add two numbers."""
        return first + second


app.register_task(ByClass())


@app.task
def nested():
    return keywords(1, 2, 3, 4), keywords.apply((1, 2, 3, 4)).get(disable_sync_subtasks=False), asyncio.run(adapts.run(5))


@app.task
def describe():
    return {
        name: {
            "type": type(task.run).__name__,
            "replaced": "run" in vars(task),
            "coroutine": inspect.iscoroutinefunction(task.run),
            "generator": inspect.isgeneratorfunction(task.run),
            "signature": str(inspect.signature(task.run)),
            "arguments": inspect.getfullargspec(task.run).args,
            "bound": getattr(task.run, "__self__", None) is task,
            "wraps": hasattr(task.run, "__wrapped__"),
            "code": task.run.__code__.co_name,
            "call": type(task).__call__.__qualname__,
        }
        for name, task in app.tasks.items()
        if name.startswith("introspection.")
    }


def run():
    with worker("--concurrency=1"):
        yield from outcome(describe.delay())[1].items()
        ignored.delay()
        yield "ignored result", notes("ignored", 1)
        yield "asyncio.run", outcome(runs.delay(1))
        yield "async_to_sync", outcome(adapts.delay(2))
        yield "own loop", [outcome(on_own_loop.delay()) for _ in range(2)]
        yield "generator", outcome(collects.delay(3))
        yield "errors that the base class handles", [outcome(translates.delay(exits)) for exits in (False, True)]
        yield "autoretry_for", outcome(retried.delay())
        yield "keyword arguments", outcome(keywords.delay(run=1, func=2, task=3, body=4))
        yield "class", outcome(app.tasks[ByClass.name].delay(1))
        yield "direct and eager calls in a task", outcome(nested.delay())
    yield "direct call", runs(1)
    yield "eager call", runs.apply((1,)).get()
    yield "eager generator", collects.apply((2,)).get()
