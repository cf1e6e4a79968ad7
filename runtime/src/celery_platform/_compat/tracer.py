"""Runs layers, such as retries and circuit breakers, around the body of a task without changing the task.

A tracer (build_tracer in celery/app/trace.py, 5.4 to 5.7) calls the task's own `__call__`, or else its `run`, through the closure variable
`fun`. Only that variable is wrapped, so the application sees `run` as it wrote it, and direct calls have no layers.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any

from celery import Celery, Task

from celery_platform._core import patches
from celery_platform.exceptions import UnsupportedVersion

Body = Callable[..., Any]
#: Takes a task and the callable that executes it, and returns the callable to use instead.
Layer = Callable[[Task, Body], Body]

_LAYERS = "_celery_platform_layers"


def install() -> None:
    """Make the tracers that Celery builds from now on run the layers."""
    patches.BUILD_TRACER.apply(_with_layers)


def wrap_all(app: Celery, layer: Layer) -> None:
    """Add a layer to every execution of the application's tasks, including eager executions. It runs inside the layers of `wrap`."""
    install()
    vars(app).setdefault(_LAYERS, []).append(layer)


def wrap(task: Task, layer: Layer) -> None:
    """Add a layer to a task's executions from a message, outside its earlier layers. Call this before the worker's pool starts."""
    install()
    vars(task).setdefault(_LAYERS, []).append(layer)


def _add_layers(tracer: Callable[..., Any], task: Task, layers: list[Layer]) -> None:
    # A tracing library that was imported first has wrapped it.
    function = inspect.unwrap(tracer)
    cell = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)).get("fun")
    if cell is None:
        raise UnsupportedVersion(f"Cannot run task {task.name}: {function.__module__} has replaced Celery's tracer, which is not supported")
    for layer in layers:
        cell.cell_contents = layer(task, cell.cell_contents)


def _with_layers(build_tracer: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(build_tracer)
    def build_with_layers(name: str, task: Task, *args: Any, **options: Any) -> Any:
        tracer = build_tracer(name, task, *args, **options)
        layers = list(getattr(options.get("app") or task.app, _LAYERS, ()))
        if not options.get("eager"):
            layers += vars(task).get(_LAYERS, ())
        if layers:
            _add_layers(tracer, task, layers)
        return tracer

    return build_with_layers
