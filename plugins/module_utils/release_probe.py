"""A program that queries a release of any version. `application_script` runs its source with the release's Python.

Usage: release_probe.py code | pauses | counts QUEUE...

Since 0.4.0, a release describes itself. The fallbacks use the names of released versions, so they must not follow later renames.
No import error is caught: a query that cannot be answered fails.
"""

from __future__ import annotations

import json
import re
import sys
from importlib import import_module

#: Version 0.1.0 has no `__version__`, and version 0.2.0 reports "0.1.0".
WITHOUT_PAUSES = (None, "0.1.0")
WITHOUT_DESCRIBE = (*WITHOUT_PAUSES, "0.3.0")


def legacy_code(version: str | None) -> dict[str, object]:
    """Return the answer of `celery-platform describe code` for a version without that command."""
    app = import_module("celery_platform.worker").app
    app.loader.init_worker()
    app.finalize(auto=True)
    codecs = {app.conf.task_compression, *(getattr(task, "compression", None) for task in app.tasks.values())}
    backend = str(app.conf.result_backend or "")
    return {
        "tasks": sorted(app.tasks),
        "codecs": sorted({import_module("kombu.compression")._aliases.get(name, name) for name in codecs if name}),
        "content_types": sorted(import_module("kombu.serialization").prepare_accept_content(app.conf.accept_content)),
        "priorities": [0, 3, 6, 9] if version in WITHOUT_PAUSES else list(range(10)),
        "pauses": version not in WITHOUT_PAUSES,
        "backend": "" if backend.startswith(("redis", "sentinel")) else re.sub("//.*@", "//", backend).partition("?")[0],
    }


def legacy_pauses(version: str | None) -> list[str]:
    """Return the answer of `celery-platform describe pauses` for a version without that command."""
    if version in WITHOUT_PAUSES:
        return []
    app, settings = import_module("celery").Celery(), import_module("celery_platform.settings").load_settings()
    app.conf.update(import_module("celery_platform._bootstrap.configuration").celery_config(settings))
    return sorted(import_module("celery_platform._operations.pausing").current_pauses(app, settings))


def message_counts(queues: tuple[str, ...]) -> dict[str, int]:
    """Return the number of messages in each RabbitMQ queue that exists. This uses only public names."""
    counts = {}
    with import_module("celery_platform.worker").app.connection_for_read() as connection:
        connection.ensure_connection(max_retries=2)
        for name in queues:
            try:
                counts[name] = connection.default_channel.queue_declare(name, passive=True).message_count
            except connection.channel_errors as error:
                if error.reply_code != 404:
                    raise
    return counts


def main(subject: str, *queues: str) -> None:
    """Print the answer to a query."""
    version = getattr(import_module("celery_platform"), "__version__", None)
    answer: object
    if subject == "counts":
        answer = message_counts(queues)
    elif version in WITHOUT_DESCRIBE:
        answer = {"code": legacy_code, "pauses": legacy_pauses}[subject](version)
    else:
        sys.exit(import_module("celery_platform.cli").main(["describe", subject]))
    sys.stdout.write("\n" + json.dumps({"celery-platform": answer}) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
