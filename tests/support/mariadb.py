"""A MariaDB server on the loopback address. Its user `root` has no password."""

from __future__ import annotations

import getpass
import subprocess
import tempfile
from pathlib import Path

import pymysql
import pytest

from support.ports import free_port
from support.targets import require
from support.waiting import wait_for

#: Django's MySQL backend imports `MySQLdb`. An application's settings begin with these lines, so that it gets PyMySQL.
DRIVER = "import pymysql\npymysql.install_as_MySQLdb()\n"


class MariaDB:
    def __init__(self, folder):
        self.folder, self.port = Path(folder), free_port()
        self.process = None
        # Debian's configuration names the files of the machine's own server.
        self.options = ["--no-defaults", f"--datadir={folder}/data", f"--tmpdir={folder}", f"--user={getpass.getuser()}"]
        # The data need not survive a power cut.
        self.options += ["--innodb-log-file-size=8M", "--innodb-flush-log-at-trx-commit=2", "--debug-no-sync"]
        command = ["mariadb-install-db", *self.options, "--auth-root-authentication-method=normal", "--skip-test-db"]
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr

    def start(self):
        log = self.folder / "log"
        address = ["--bind-address=127.0.0.1", f"--port={self.port}", f"--socket={self.folder}/socket"]
        with log.open("wb") as output:
            self.process = subprocess.Popen(["mariadbd", *self.options, *address], stdout=output, stderr=output)
        wait_for("MariaDB", lambda: "ready for connections" in log.read_text() or self.process.poll() is not None, seconds=90)
        assert self.process.poll() is None, log.read_text()

    def stop(self):
        self.process.terminate()
        self.process.wait(90)

    def sql(self, statement):
        """Run a statement, and return its rows."""
        with pymysql.connect(host="127.0.0.1", port=self.port, user="root", autocommit=True) as connection, connection.cursor() as cursor:
            cursor.execute(statement)
            return list(cursor.fetchall())

    def create_database(self, name):
        """Create an empty database in place of any with that name, and return its entry for Django's `DATABASES`."""
        self.sql(f"DROP DATABASE IF EXISTS {name}")
        self.sql(f"CREATE DATABASE {name} CHARACTER SET utf8mb4")
        return {"ENGINE": "django.db.backends.mysql", "NAME": name, "USER": "root", "HOST": "127.0.0.1", "PORT": self.port}


@pytest.fixture(scope="module")
def mariadb():
    require("mariadb-server")
    # The path of a socket in pytest's directories can be too long.
    with tempfile.TemporaryDirectory() as folder:
        server = MariaDB(folder)
        try:
            server.start()
            yield server
        finally:
            server.stop()
