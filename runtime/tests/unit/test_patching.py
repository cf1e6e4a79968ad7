"""How a declared patch is applied, and how mixins combine with an application's classes."""

import pickle
import sys
from types import ModuleType

import pytest
from celery import Celery
from celery.backends.cache import CacheBackend
from celery.backends.redis import RedisBackend

from celery_platform._compat import extensions
from celery_platform._core import composition
from celery_platform._core.patches import REGISTRY
from celery_platform._core.patching import Patch
from celery_platform.exceptions import UnsupportedVersion


@pytest.fixture
def library(monkeypatch):
    module = ModuleType("library")
    module.__version__, module.value = "5.6.3rc1", 1
    monkeypatch.setitem(sys.modules, "library", module)
    return module


def test_patch_is_applied_once(library):
    patch = Patch("library:value", "")
    patch.apply(lambda value: value + 1)
    patch.apply(lambda value: value + 1)
    assert library.value == 2


@pytest.mark.parametrize(("before", "expected"), [("library 5.6.3", 1), ("library 5.6", 1), ("library 5.7", 2), ("library 5.10", 2)])
def test_patch_is_applied_only_to_versions_that_need_it(library, before, expected):
    Patch("library:value", "", before=before).apply(lambda value: value + 1)
    assert library.value == expected


@pytest.mark.parametrize("target", ["library:missing", "library:Missing.method", "no_such_library:value"])
def test_missing_target_is_an_error(library, target):
    with pytest.raises(UnsupportedVersion, match="not supported"):
        Patch(target, "").apply(lambda value: value)


def test_missing_attribute_of_an_object_is_an_error():
    with pytest.raises(UnsupportedVersion, match="has no attribute missing"):
        Patch("celery:Celery.missing", "", per_instance=True).set(Celery(set_as_current=False), None)


def test_each_target_is_declared_once():
    assert len({patch.target for patch in REGISTRY.values()}) == len(REGISTRY)


class Library:
    def calls(self):
        return ["library"]


def layer(name, base):
    class Layer(base):
        def calls(self):
            return [name, *super().calls()]

    return Layer


def test_mixins_surround_the_class_of_the_application():
    mixins = [layer("inner 1", Library), layer("outer 1", object), layer("inner 2", Library), layer("outer 2", object)]
    combined = extensions.subclass(layer("application", Library), mixins)
    assert combined().calls() == ["outer 2", "outer 1", "application", "inner 2", "inner 1", "library"]
    assert extensions.subclass(combined, mixins) is combined


class Marked(RedisBackend):
    pass


@pytest.mark.parametrize(("url", "plain"), [("redis://127.0.0.1:1", RedisBackend), ("cache+memory://", CacheBackend)])
def test_backend_mixin_applies_to_its_own_kind_and_stays_out_of_pickles(url, plain, monkeypatch):
    monkeypatch.setitem(composition.BACKEND, composition.name_of(Marked), "")
    app = Celery(backend=url, set_as_current=False)
    extensions.add("backend", Marked, app)
    assert isinstance(app.backend, Marked) == (plain is RedisBackend)
    assert (type(app.backend).__module__, type(app.backend).__name__) == (plain.__module__, plain.__name__)
    assert b"celery_platform" not in (pickled := pickle.dumps(app.AsyncResult("id")))
    # Unpickling configures the backend from the current application.
    Celery().set_current()
    assert type(pickle.loads(pickled).backend) is plain
    assert not isinstance(Celery(backend=url, set_as_current=False).backend, Marked)
