"""Ask for Ansible's passwords once, then run a make target that starts several playbooks.

    ask_once.py MAKE TARGET [ANSIBLE OPTION]...

Options that prompt are replaced by options that read a named pipe in a private directory. The passwords stay in this process's memory,
so not even `kill -9` leaves one behind. Environment variables would be inherited by long-lived processes such as lab containers.
"""

from __future__ import annotations

import getpass
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

VAULT = ("-J", "--ask-vault-pass", "--ask-vault-password")
CONNECTION = ("-k", "--ask-pass")
BECOME = ("-K", "--ask-become-pass")


def serve(pipe: Path, password: str) -> Path:
    """Create a named pipe that gives the password to each reader until this process exits, and return its path."""

    def answer() -> None:
        while True:
            with suppress(BrokenPipeError), pipe.open("w") as reader:
                # Reopening the same pipe could send the password twice to a reader that has not yet seen the end.
                os.mkfifo(fresh := pipe.with_suffix(".new"), 0o600)
                fresh.replace(pipe)
                reader.write(password)

    os.mkfifo(pipe, 0o600)
    threading.Thread(target=answer, daemon=True).start()
    return pipe


def separated(options: list[str]) -> Iterator[str]:
    """Yield the options with combined flags (`-KJ`) split, and `--vault-id X` as a single word."""
    words = iter(options)
    for word in words:
        if re.fullmatch(r"-[JKkbvCD]+", word):
            yield from (f"-{letter}" for letter in word[1:])
        else:
            yield f"{word}={next(words, '')}" if word == "--vault-id" else word


def without_prompts(options: list[str], folder: Path) -> list[str]:
    """Ask for each password that the options call for, and return options that read it from a pipe in the folder."""
    words = list(separated(options))
    result = []
    connection = ""
    if set(words) & set(CONNECTION) and (connection := getpass.getpass("SSH password: ")):
        result.append(f"--connection-password-file={serve(folder / 'connection', connection)}")
    prompt = "BECOME password[defaults to SSH password]: " if connection else "BECOME password: "
    if set(words) & set(BECOME) and (become := getpass.getpass(prompt) or connection):
        result.append(f"--become-password-file={serve(folder / 'become', become)}")
    for index, word in enumerate(dict.fromkeys("-J" if word in VAULT else word for word in words if is_vault_prompt(word))):
        label = word.removeprefix("--vault-id=").rpartition("@")[0]
        password = getpass.getpass(f"Vault password ({label}): " if label else "Vault password: ")
        if not password.strip():
            sys.exit("The vault password is empty.")
        result.append(f"--vault-id={label}@{serve(folder / f'vault-{index}', password)}")
    return [word for word in words if word not in CONNECTION + BECOME and not is_vault_prompt(word)] + result


def is_vault_prompt(word: str) -> bool:
    """Return whether an option makes Ansible ask for a vault password."""
    return word in VAULT or bool(re.fullmatch(r"--vault-id=([^@]*@)?prompt(_ask_vault_pass)?", word))


def main() -> int:
    """Run the target and return make's exit status."""
    make, target, *options = sys.argv[1:]
    with tempfile.TemporaryDirectory(prefix="celery-platform-") as folder:
        try:
            arguments = shlex.join(without_prompts(options, Path(folder)))
        except (EOFError, KeyboardInterrupt):
            sys.exit("\nNo password was entered.")
        with subprocess.Popen([make, "--no-print-directory", target, "PROMPTS=", f"ARGS={arguments}"]) as child:  # noqa: S603
            # The terminal sends these to make too. Outlive it, to remove the directory.
            for number in (signal.SIGINT, signal.SIGHUP):
                signal.signal(number, signal.SIG_IGN)
            signal.signal(signal.SIGTERM, lambda *_: child.terminate())
            return child.wait()


if __name__ == "__main__":
    sys.exit(main())
