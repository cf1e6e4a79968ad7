"""The operation `releases`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .fleet import Call, Fleet, Host, Report, skipped
from .releases import release_states, release_table


def request(host: Host) -> Call:
    """Return the call that lists a host's releases."""
    directory = f"{host.settings.text('celery_app_home')}/releases"
    return Call("celery_releases", {"application": host.application, "releases": directory}, is_module=True)


def run(fleet: Fleet, _: Mapping[str, Any]) -> Report:
    """Return the releases by application and host. The text omits hosts that agree with their application's first host."""
    results = fleet.call(fleet.selected("celery_worker", "celery_beat"), request)
    data, texts = {}, []
    warnings: list[str] = []
    problems: list[str] = []
    for application in dict.fromkeys(fleet.host(host).application for host in results):
        own = {host: result for host, result in results.items() if fleet.host(host).application == application}
        found = skipped(own)
        warnings += found.warnings
        problems += found.problems
        data[application] = {host: result["releases"] + result["removed"] for host, result in own.items() if not result.get("failed")}
        states = [release_states(own[host]["releases"]) for host in data[application]]
        for index, (host, listed) in enumerate(data[application].items()):
            if index == 0 or states[index] != states[0]:
                texts.append(f"{application} on {host}:\n{release_table(listed)}")
    return Report(data, "\n".join(texts), problems, warnings)
