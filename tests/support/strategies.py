"""Selects one of Ansible's strategies, or one of Mitogen's."""

from importlib.resources import files


def strategy_settings(name: str) -> dict[str, str]:
    """Return the environment variables that make a strategy the default."""
    if not name.startswith("mitogen"):
        return {"ANSIBLE_STRATEGY": name}
    # Ansible has deprecated all strategies but its own.
    plugins = files("ansible_mitogen") / "plugins/strategy"
    return {"ANSIBLE_STRATEGY": name, "ANSIBLE_STRATEGY_PLUGINS": str(plugins), "ANSIBLE_DEPRECATION_WARNINGS": "false"}
