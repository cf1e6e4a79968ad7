"""Reports an application's own broker, and applies the option --broker."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from ..inventories.variable_files import VariableFile
from . import hosts_file
from .environment import EXAMPLE, add_secrets
from .installation import Installation
from .inventory import MAIN
from .loading import Loaded
from .questions import INIT

RABBITMQ_SECRETS = ("celery_app_rabbitmq_password", "rabbitmq_administrator_password", "rabbitmq_cookie")
#: The lines that `choose` appends to main.yml.
OWN_LINES = re.compile(rf"(?m)^(celery_broker|rabbitmq_minimum_nodes|{'|'.join(RABBITMQ_SECRETS)}): .*\n")
#: The names of kombu's transports that the deployment replaces with Redis.
TRANSPORT = re.compile(r"((?:py)?amqps?|librabbitmq|sqs|gcpubsub|azure\w+|confluentkafka|mongodb|sqla\w*)(?:\+[\w+]+)?://")


def remarks(installation: Installation, loaded: Loaded) -> list[str]:
    """Return a remark if the application uses another broker than Redis, unless the operator has chosen a broker."""
    evidence, answers = installation.evidence, installation.answers
    if answers.broker or {"celery_broker", "celery_app_broker_url"} & answers.inventory.keys():
        return []
    examples = installation.findings.variables | evidence.examples | answers.env_file | answers.variables
    urls = {"the application's broker_url": loaded.plain.broker_url}
    urls |= {f"the variable {name}": value for name, value in examples.items() if re.search("BROKER|AMQP|RABBIT", name)}
    found = {origin: match[1] for origin, url in urls.items() if (match := TRANSPORT.match(url))}
    found |= dict.fromkeys(evidence.rabbitmq_files, "amqp")
    for origin, transport in found.items():
        name = "RabbitMQ" if re.search("amqp|rabbitmq", transport) else f"the transport {transport}, which is not supported"
        return [f"Broker: {origin} names {name}, but the inventory uses Redis. Choose with `{INIT} --broker rabbitmq` or `--broker redis`."]
    return []


def choose(name: str, folder: Path, secrets: Sequence[tuple[str, Any]]) -> None:
    """Set the broker of the inventory in `folder`, and declare its secrets. Raises EditError and OSError."""
    main = VariableFile(folder / MAIN, secrets)
    main.set("celery_broker", name)
    missing = [setting for setting in RABBITMQ_SECRETS if name == "rabbitmq" and setting not in main.values]
    for setting in missing:
        main.set(setting, f"{{{{ vault_{setting} }}}}")
    if hosts_file.RABBITMQ + hosts_file.REDIS in (folder / "hosts.yml").read_text():
        main.set("rabbitmq_minimum_nodes", 1)
    add_secrets(folder / EXAMPLE, [f"vault_{setting}" for setting in missing])
    main.save()
