"""Configures a process that only sends tasks and reads results, as soon as Celery reads the application's own configuration."""

from __future__ import annotations

import os
import threading
from dataclasses import replace
from typing import Any
from weakref import WeakSet

from celery import Celery
from celery.app.base import PendingConfiguration
from celery.app.utils import Settings as CelerySettings
from celery.loaders.app import AppLoader
from celery.utils.dispatch import Signal
from kombu import pools

from celery_platform._bootstrap import discovery, startup
from celery_platform._bootstrap.configuration import apply, with_application_values
from celery_platform._brokers.options import RECONNECT_BACKOFF, RESULT_RETRY_POLICY, clear_url_variables
from celery_platform._core import patches
from celery_platform._serialization import compression, encryption
from celery_platform.settings import Settings, load_settings

#: Seconds for which a task is tried to be published, unless the setting says otherwise: a request of a user waits for it, and
#: web servers give up after 30 (gunicorn's `timeout`). A failover takes 6 to 20.
PUBLISH_TIMEOUT = 10

# Celery imports this module with the application, which may define further tasks afterwards.
discovery.prepare_import()
patches.PRODUCER_SIGNAL.require()
patches.PRODUCER_CONF.require()

_producers: WeakSet[Celery] = WeakSet()
_lock = threading.Lock()
#: Connections of the parent process. Were they collected, py-amqp would shut them down for the parent, too (amqp/transport.py, __del__).
_inherited: list[Any] = []


class Loader(AppLoader):
    """Configures an application as soon as its own configuration is read."""

    @property
    def conf(self) -> Any:
        """Return the application's own configuration, which is read right before the signal is sent (celery/app/base.py, `_load_config`).

        No earlier: in a Django project the loader is older than the signal.
        """
        patches.PRODUCER_SIGNAL.set_class(self.app.on_after_configure, AfterConfigure)
        if self.app._conf is not None:
            patches.PRODUCER_CONF.set_class(self.app._conf, PendingSettings)
        return super().conf


class PendingSettings(CelerySettings):
    """A configuration that is still the application's own: with its broker, another thread would make connections that stay."""

    def __getitem__(self, name: str) -> Any:
        """Return a setting when the configuration is read: Celery holds this lock until then."""
        with PendingConfiguration.data.lock:
            return CelerySettings.__getitem__(self, name)


class AfterConfigure(Signal):
    """The signal that a configuration was read. What its receivers raise is only logged, and bad settings must not be."""

    def send(self, sender: Celery, **arguments: Any) -> Any:
        """Configure the application, then tell the receivers.

        Raises:
            BadSettings: if the settings cannot be worked with.
        """
        configure(sender)
        patches.PRODUCER_CONF.set_class(sender._conf, CelerySettings)
        return super().send(sender, **arguments)


def configure(app: Celery) -> None:
    """Give an application the broker, the result backend, the queues and the routes of the deployment; again if it is configured anew.

    Raises:
        BadSettings: if the settings cannot be worked with. The application's configuration is left unread, so that who tries next is
            told, too.
    """
    try:
        given = with_producer_defaults(load_settings())
        settings = with_application_values(app, given)
        apply(app, given)
        retry_result_backend(app, settings.publish_timeout)
        clear_url_variables()
        with _lock:
            if app not in _producers:
                install(app, settings)
                _producers.add(app)
            elif settings.encryption_keys is not None:
                encryption.use_serializer(app, settings)
    except BaseException:
        app._conf = None
        raise


def install(app: Celery, settings: Settings) -> None:
    """Add the behaviour of a producer to a configured application."""
    compression.limit_result_size()
    startup.install_client(app, settings)


def with_producer_defaults(settings: Settings) -> Settings:
    """Return the settings with the defaults of a process that others wait for."""
    return settings if "publish_timeout" in settings.given else replace(settings, publish_timeout=PUBLISH_TIMEOUT)


def retry_result_backend(app: Celery, seconds: float) -> None:
    """Let who sends a task, which asks Redis to tell of its result, or waits for one, try again for so many seconds while Redis is away."""
    options = app.conf.result_backend_transport_options
    if options.get("retry_policy") == RESULT_RETRY_POLICY:
        app.conf.result_backend_transport_options = options | {"retry_policy": RECONNECT_BACKOFF | {"timeout": seconds}}


def reset_after_fork() -> None:
    """Let a forked process make its own connections, as those of gunicorn with `--preload` and of uwsgi must.

    Celery and kombu do so in processes of `multiprocessing` only.
    """
    global _lock
    _lock = threading.Lock()
    for group in (pools.connections, pools.producers):
        _inherited.extend(group.values())
        group.clear()
    for app in _producers:
        _inherited.append((app._backend_cache, vars(app._local).pop("backend", None)))
        app._backend_cache = None
        app._after_fork()


os.register_at_fork(after_in_child=reset_after_fork)


def load_producer() -> Celery:
    """Return the user's application as a process has it that only sends tasks; raises as `load_worker` does."""
    app = discovery.find(load_settings().application)
    configure(app)
    return app
