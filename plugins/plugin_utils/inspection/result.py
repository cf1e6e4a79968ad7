"""The result of an inspection."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any

from ..inventories.application_environment import SETTINGS
from .questions import Obstacle, Question

#: Names that an application supplies are written to the inventory only if they cannot be mistaken for a template.
PLAIN_NAME = re.compile(r"[\w.:@/-]+")


@dataclass
class Proposal:
    """The proposed settings, and the text for the operator."""

    #: Inventory variables, in the order in which they are written.
    settings: dict[str, Any] = field(default_factory=dict)
    #: The names of new vault variables.
    secrets: list[str] = field(default_factory=list)
    #: The content of the pins file, if the inventory needs one.
    pins: str = ""
    #: The main results, each with its source.
    summary: list[str] = field(default_factory=list)
    #: The failed guesses that no option has settled. `undecided` repeats them as text.
    questions: list[Question] = field(default_factory=list)
    #: Remarks, which do not prevent a deploy.
    undecided: list[str] = field(default_factory=list)
    #: The parts of the application that were not checked or not carried over. A deploy or a task may fail because of them.
    unchecked: list[str] = field(default_factory=list)
    obstacles: list[Obstacle] = field(default_factory=list)

    @property
    def state(self) -> str:
        """The application's state directory on the hosts."""
        return f"/var/lib/celery/{self.settings['celery_app_name']}"

    def variables(self) -> set[str]:
        """Return the names of the environment variables that the settings supply."""
        return {name for setting in SETTINGS for name in self.settings.get(setting, ())}

    def add(self, variable: str, item: str) -> None:
        """Append to a list."""
        self.settings[variable] = list(dict.fromkeys((*self.settings.get(variable, ()), item)))

    def put(self, variable: str, key: str, value: object) -> None:
        """Set a key of a mapping."""
        self.settings.setdefault(variable, {})[key] = value

    def secret(self, name: str) -> str:
        """Add a generated secret, and return a reference to it."""
        self.secrets.append(f"vault_{self.settings['celery_app_name']}_{name}".lower().replace("-", "_"))
        return f"{{{{ {self.secrets[-1]} }}}}"
