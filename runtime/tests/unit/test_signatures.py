"""Signatures that are read without annotations."""

import functools
import inspect
import sys

import pytest

from celery_platform._core.signatures import signature_of

SOURCE = """
def function(first: evaluate(), /, second: evaluate() = 2, *rest, third: evaluate() = 3, **options) -> evaluate(): ...

@functools.wraps(function)
def wrapper(*args, **options): ...

@functools.wraps(function)
def replaced(*args, **options): ...
replaced.__signature__ = inspect.signature(lambda other: None)

class Task:
    run = wrapper
    def __call__(self, price: evaluate()): ...
"""


def define(evaluate):
    names = {"functools": functools, "inspect": inspect, "evaluate": evaluate}
    exec(SOURCE, names)
    return names


def parameters(signature):
    return [(parameter.name, parameter.kind, parameter.default) for parameter in signature.parameters.values()]


CALLABLES = ["function", "wrapper", "replaced", "Task().run", "functools.partial(wrapper, 1, third=4)"]


@pytest.mark.parametrize("expression", [*CALLABLES, "Task()", "len"])
def test_parameters_equal_those_of_the_standard_library(expression):
    function = eval(expression, define(lambda: int))

    assert parameters(signature_of(function)) == parameters(inspect.signature(function))


@pytest.mark.skipif(sys.version_info < (3, 14), reason="needs Python 3.14")
@pytest.mark.parametrize("expression", CALLABLES)
def test_annotations_of_functions_do_not_run(expression):
    calls = []

    signature_of(eval(expression, define(lambda: calls.append("evaluated"))))

    assert calls == []


@pytest.mark.skipif(sys.version_info < (3, 14), reason="needs Python 3.14")
def test_undefined_name_in_a_callable_object_is_tolerated():
    names = define(None)
    del names["evaluate"]

    assert list(signature_of(names["Task"]()).parameters) == ["price"]
