"""Plain Celery with the `celeryconfig.py` of a role's README."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from support import REPOSITORY
from support.authority import Authority

APPLICATION = """
import sys
from celery import Celery
from celery.contrib.testing.worker import start_worker

app = Celery("plain")
app.config_from_object("celeryconfig")
app.conf.result_backend = app.conf.result_backend or "rpc://"

@app.task
def add(one, other):
    return one + other

with app.connection_for_write() as connection:
    connection.ensure_connection(max_retries=0)
    connection.default_channel.queue_declare("celery", durable=True, auto_delete=False)
with start_worker(app, perform_ping_check=False, shutdown_timeout=60):
    print(add.delay(2, 3).get(timeout=60))
assert "celery_platform" not in sys.modules
"""
#: Statements that change the README's settings.
WITHOUT_CERTIFICATE = """
for options in (broker_use_ssl, globals().get("broker_transport_options", {}).get("sentinel_kwargs", {})):
    for name in ("certfile", "keyfile", "ssl_certfile", "ssl_keyfile"):
        options.pop(name, None)
"""
WITHOUT_TLS = """
broker_url = broker_url.replace("rediss:", "redis:").replace("amqps:", "amqp:")
result_backend = globals().get("result_backend", "").replace("rediss:", "redis:")
broker_use_ssl = redis_backend_use_ssl = None
if "sentinels" in globals():
    broker_transport_options["sentinel_kwargs"] = {"password": password}
"""


class ReadmeClient:
    """A worker and a producer. `folder` has ca.crt, client.crt and client.key, and `servers` replaces the README's `host:port`."""

    def __init__(self, role: str, folder: Path, servers: list[str], password: str, python: str | Path = sys.executable) -> None:
        (settings,) = re.findall(r"(?s)```python\n# celeryconfig.py\n(.*?)```", (REPOSITORY / "roles" / role / "README.md").read_text())
        self.settings = re.sub(r"data(\d)\.example\.org:\d+", lambda found: servers[int(found[1]) - 1], settings)
        self.folder, self.password, self.python = folder, password, python

    def attempt(self, change: str = "", password: str = "", replace: Mapping[str, str] | None = None) -> str:
        """Run a task, and return its result `5` or the error."""
        settings = self.settings
        for old, new in {**(replace or {}), "/etc/ssl/celery-platform": str(self.folder)}.items():
            settings = settings.replace(old, new)
        (self.folder / "celeryconfig.py").write_text(settings + change)
        environment = os.environ | {"BROKER_PASSWORD": password or self.password, "PYTHONPATH": ""}
        command = [self.python, "-B", "-c", APPLICATION]
        done = subprocess.run(command, cwd=self.folder, env=environment, capture_output=True, text=True, timeout=180)
        return done.stdout.strip() if done.returncode == 0 else done.stderr.strip().splitlines()[-1]

    def check(self, *, needs_certificate: bool) -> None:
        """Assert that a task runs, and that the broker refuses every client that it should."""
        refused = "OperationalError|ConnectionError|AccessRefused|SSLError|ConnectionResetError"
        assert (result := self.attempt("" if needs_certificate else WITHOUT_CERTIFICATE)) == "5", result
        errors = [self.attempt("" if needs_certificate else WITHOUT_CERTIFICATE, password="wrong"), self.attempt(WITHOUT_TLS)]
        assert re.search("ACCESS_REFUSED|invalid username-password|No master found", errors[0]), errors[0]
        if needs_certificate:
            for suffix, content in zip(("crt", "key"), Authority("Another").issue(["client"]), strict=True):
                (self.folder / f"foreign.{suffix}").write_bytes(content)
            errors += [self.attempt(WITHOUT_CERTIFICATE), self.attempt(replace={"/client.": "/foreign."})]
        assert all(re.search(refused, error) for error in errors), errors
