"""The errors and warnings of a switch. broken_tasks.py has the reports on a release that breaks tasks."""

from __future__ import annotations

import socket
from collections.abc import Mapping

from .release_history import History
from .service_errors import ServicesFailed

NO_PREVIOUS_RELEASE = "It has no previous release to return to. Drain it, or deploy a fix."


def with_rollback_hint(message: str, history: History) -> str:
    """Return a message with a line that suggests a rollback, if that would undo the deploy of an untested release."""
    if history.untested == "release" and history.earlier() and not history.rollback:
        return f"{message}\nTo return to the previous release, run `celery-stack rollback`."
    return message


def rolled_back(error: Exception) -> str:
    """Return the error of a host that has returned to its previous revision."""
    return f"The new revision failed to start. Rolled back to the previous revision.\n{error}"


def rolled_back_in_vain(error: Exception) -> str:
    """Return the error of a host whose previous revision has failed too."""
    return (
        "The new revision failed to start. Rolled back to the previous revision, which also failed to start. The cause is "
        f"probably outside the release.\n{error}"
    )


def previous_revision_failed(error: Exception) -> str:
    """Return a line about a failure after an automatic rollback."""
    return f"With the previous revision: {error}"


def return_failed(error: Exception) -> str:
    """Return a line about a failure after an automatic rollback was undone."""
    return f"After the return to the new release: {error}"


def deploy_not_tested(error: Exception, history: History) -> str:
    """Return the error of a deploy whose test task could not be run."""
    message = (
        "The services started, but the test task could not be run. This host keeps the new revision, because the cause may be "
        f"outside it. Check the broker, the result backend and their settings, then repeat the command.\n{error}"
    )
    return with_rollback_hint(message, history)


def rollback_not_tested(error: Exception) -> str:
    """Return the warning of a rollback whose test task could not be run."""
    return f"{socket.gethostname()} was rolled back, but the test task could not be run. {error}"


def rollback_without_broker(error: Exception) -> str:
    """Return the warning of a rollback whose services wait for the broker."""
    return f"{socket.gethostname()} was rolled back. Its services will start when the broker is available. {error}"


def earlier_fault(error: ServicesFailed, faults: Mapping[str, str]) -> str:
    """Return the error for a fault that began before the switch. `faults` describes each unit's state at that time."""
    lines = [str(error)]
    if not error.broker_error:
        lines += [f"Before this run, {unit} {fault}." for unit, fault in faults.items() if unit in error.units]
    lines.append("This host keeps the new revision, because the fault did not begin with it. Fix the cause, then repeat the command.")
    return "\n".join(lines)


def untried_on_drained_host(application: str, release: str) -> str:
    """Return the warning for a revision that a drained host could not test. `release` is empty if only the settings have changed."""
    if release:
        subject = f"release {release}"
        remedy = "roll back"
    else:
        subject = "new revision"
        remedy = "correct the settings and deploy again"
    return (
        f"The {subject} of {application} was not tried on {socket.gethostname()}, because the host is drained. Undraining "
        f"the host starts its workers. If they fail, {remedy}."
    )
