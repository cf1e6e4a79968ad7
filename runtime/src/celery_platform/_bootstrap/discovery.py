"""Finds and loads the user's application, and explains to an operator why it cannot be loaded."""

from __future__ import annotations

import difflib
import inspect
from collections.abc import Mapping
from types import ModuleType
from typing import Any

from celery import Celery, _state
from celery.app.utils import find_app
from celery.utils.imports import import_from_cwd

from celery_platform._compat import early_binding, tracer
from celery_platform._core import monkey  # noqa: F401 - records whether gevent has patched the process before the application can
from celery_platform.exceptions import BadApplication


def prepare_import() -> None:
    """Apply the patches that must be in place before the application is imported."""
    # The application may bind tasks while it is imported.
    early_binding.install()
    # Tracing libraries wrap the same function, and must end up outside.
    tracer.install()


def find(name: str) -> Celery:
    """Return the application that a name stands for, as `celery -A` takes it: `shop.celery:app`, `shop.celery` or `shop`.

    It may also name a factory that needs no arguments (`shop:create_app`), or a Flask application. Its Celery application is
    the one in `extensions["celery"]`, where Flask's documentation puts it, else the one that is current in Celery's own terms.

    Celery's own search (find_app in celery/app/utils.py, 5.7.0) takes an attribute that is missing, and any AttributeError
    while the module is imported, for a missing module. Its configuration is loaded, too: a KeyError there would else be
    taken for a setting that is not set (celery/utils/collections.py).

    Raises:
        BadApplication: if the module holds no such application.
        Exception: whatever the import of the module raises.
    """
    prepare_import()
    module_name, colon, attribute = name.partition(":")
    try:
        module = import_from_cwd(module_name)
    except ModuleNotFoundError as error:
        parent, _, last = module_name.rpartition(".")
        if colon or not parent or error.name != module_name:
            raise
        # `shop.celery.app`, where `app` is no module.
        module, attribute = import_from_cwd(parent), last
    attribute = attribute.removesuffix("()")
    found: Any = getattr(module, attribute, None) if attribute else _search(module)
    app = found if isinstance(found, Celery) else _from_flask(_called(found, module, attribute))
    if not isinstance(app, Celery):
        raise BadApplication(_not_found_message(module, attribute))
    len(app.conf)
    return app


def _search(module: ModuleType) -> Any:
    if hasattr(module, "__path__") and not isinstance(getattr(module, "app", None), Celery):
        # Celery hides what this raises.
        submodule = f"{module.__name__}.celery"
        try:
            import_from_cwd(submodule)
        except ModuleNotFoundError as error:
            if error.name != submodule:
                raise
    try:
        return find_app(module.__name__)
    except AttributeError:
        return None


def _called(found: Any, module: ModuleType, attribute: str) -> Any:
    """Return what a factory makes; anything else as it is."""
    if not inspect.isroutine(found):
        return found
    needed = [
        parameter.name
        for parameter in inspect.signature(found).parameters.values()
        if parameter.default is parameter.empty and parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    ]
    if needed:
        raise BadApplication(
            f"{attribute} in module {module.__name__} requires arguments ({', '.join(needed)}); "
            "specify a Celery application, or a factory that takes no arguments"
        )
    return found()


def _from_flask(found: Any) -> Any:
    extensions = getattr(found, "extensions", None)
    # Not celery.current_app, which makes an empty one if there is none.
    return extensions.get("celery", _state._tls.current_app) if isinstance(extensions, Mapping) else found


def _not_found_message(module: ModuleType, attribute: str) -> str:
    apps = [name for name, value in vars(module).items() if isinstance(value, Celery)]
    close = difflib.get_close_matches(attribute, apps, n=1, cutoff=0) or apps[:1]
    hint = f" (did you mean {close[0]}?)" if close else ""
    if not attribute:
        return f"module {module.__name__} has no Celery application"
    if hasattr(module, attribute):
        return f"{attribute} in module {module.__name__} is not a Celery application{hint}"
    return f"module {module.__name__} has no attribute '{attribute}'{hint}"
