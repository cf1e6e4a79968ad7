"""Runs the tutorial's commands as they are printed, and compares their output with its text."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from support import REPOSITORY
from support.waiting import wait_for

PAGE = (REPOSITORY / "docs/tutorial/first-deployment.md").read_text()
SECTIONS: dict[str, str] = dict(re.findall(r"(?ms)^## (.+?)\n(.*?)(?=^## |\Z)", PAGE))
#: A block of commands, and the sentence that quotes the output of its last command.
STEP = re.compile(r"(?s)```sh\n(.*?)```\s*(?:The output includes (.*?)\.\s)?")


class Tutorial:
    """A reader's shell. `replacements` adapt the commands to the test's installation."""

    def __init__(self, directory: Path, replacements: dict[str, str]) -> None:
        self.directory = directory
        self.replacements = replacements
        self.environment = dict(os.environ)

    def follow(self, heading: str) -> None:
        """Run the commands of one section."""
        steps = STEP.findall(SECTIONS[heading])
        assert steps, heading
        for block, sentence in steps:
            *commands, last = block.splitlines()
            for command in commands:
                self._run(command)
            if sentence:
                self._expect(last, re.findall(r"`(.+?)`", sentence))
            elif last == "celery-stack console":
                self._find_failure(last)
                self._run(*re.findall(r"Without\sa\sbrowser,\s`(.+?)`", PAGE))
            else:
                self._run(last)

    def _start(self, command: str) -> subprocess.Popen[str]:
        print(f"$ {command}", flush=True)
        for printed, actual in self.replacements.items():
            command = command.replace(printed, actual)
        return subprocess.Popen(
            ["bash", "-c", command], cwd=self.directory, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True
        )

    def _output(self, command: str) -> str | None:
        """Return the command's output, or None if it has failed."""
        process = self._start(command)
        output = process.communicate()[0]
        print(output, flush=True)
        return None if process.returncode else output

    def _run(self, command: str) -> None:
        assignment = re.fullmatch(r"(\w+)=\$\((.*)\)", command)
        output = self._output(assignment[2] if assignment else command)
        assert output is not None, command
        if assignment:
            self.environment[assignment[1]] = output.strip()

    def _expect(self, command: str, quotations: list[str]) -> None:
        pattern = re.compile(".*".join(map(re.escape, quotations)), re.DOTALL)
        wait_for(f"{quotations} from {command}", lambda: pattern.search(self._output(command) or ""), seconds=45, every=5)

    def _find_failure(self, command: str) -> None:
        """Check that the console lists the failed task. test_console.py presses its buttons."""
        with self._start(f"exec {command} --no-browser") as console:
            try:
                assert console.stdout
                url = f"{console.stdout.readline().split()[-1]}failures?q={self.environment['id']}"
                browser = build_opener(ProxyHandler({}))
                wait_for("the failed task", lambda: b"orders.tasks.load_prices" in browser.open(url, timeout=60).read(), every=1)
            finally:
                console.terminate()
