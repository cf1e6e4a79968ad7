"""The operation `maintain`. It collects problems instead of raising them, because the other hosts and the backup must not wait."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from ...module_utils.host.text import printable
from ..commands import command
from ..model.inputs import as_number
from ..private_ca.renewal import RenewalError, Signer

Facts = Mapping[str, Any]
#: The limit of pki_certificate_days, as in the preflight, which this operation does not run.
MOST_DAYS = 825
#: Characters of a host's text that are shown.
SHOWN_LENGTH = 1500


def renew(
    _: Facts, *, certificates: Sequence[Facts], forbidden: Sequence[str], directory: str, passphrase: str, days: Any, renew_days: Any
) -> dict[str, Any]:
    """Sign a host's certificates if any is due. The CA is checked in every run, so that a fault shows long before a renewal.

    Args:
        certificates: the model's `pki.host` and `pki.client`.
        forbidden: the names and addresses of other hosts.
        directory: the CA's directory.
        passphrase: the passphrase of its key.
        days: the lifetime of a new certificate.
        renew_days: the remaining lifetime below which a certificate is due.

    Returns:
        The `files` to write, the date `until` which they are valid, and a `problem`, which may be empty.
    """
    now = datetime.now(UTC)
    try:
        if not 0 < as_number(renew_days) < as_number(days) <= MOST_DAYS:
            raise RenewalError(
                f"pki_renew_days is {renew_days!r} and pki_certificate_days is {days!r}. "
                f"Set them in the inventory so that 0 < pki_renew_days < pki_certificate_days <= {MOST_DAYS}."
            )
        signer = Signer(Path(directory).expanduser(), str(passphrase))
        present = {
            one["certificate"]: signer.verified(
                one["certificate"], one["present"]["content"], one["profile"]["subject_ordered"][0][1], forbidden
            )
            for one in certificates
        }
    except RenewalError as error:
        return {"files": [], "problem": f"Cannot renew the certificates. {error}"}
    horizon, end = now + timedelta(days=as_number(renew_days)), min(signer.end, now + timedelta(days=as_number(days)))
    is_due = now < end and any(old.not_valid_after_utc < min(horizon, end) for old in present.values())
    tense = "expires" if now < signer.end else "expired"
    return {
        "files": [{"path": path, "content": signer.extended(old, now, end)} for path, old in present.items() if is_due],
        "until": f"{end:%Y-%m-%d}",
        "problem": f"The CA {tense} on {signer.end:%Y-%m-%d}. Run `{command('replace-ca')}`." if signer.end < horizon else "",
    }


def report(
    _: Facts,
    *,
    renewals: Mapping[str, Facts],
    loads: Mapping[str, Facts],
    sentinels: Mapping[str, Facts],
    errors: Mapping[str, str],
    recipients: Sequence[Sequence[str]],
    check: bool,
) -> dict[str, Any]:
    """Return the `text` of the report, whether there are `problems`, and whether the run `backs_up`.

    Args:
        renewals: the result of `renew` by host.
        loads: the result of `_load_certificates` by host.
        sentinels: its result in the Sentinels' turn.
        errors: the message of a failed task by host.
        recipients: `redis_backup_recipients` of each broker host that the run reaches.
        check: whether the run is in check mode.
    """
    lines = []
    hosts_by_problem: dict[str, list[str]] = {}
    for host in {**renewals, **loads, **errors}:
        renewal, first, second = renewals.get(host, {}), loads.get(host, {}), sentinels.get(host, {})
        problems = [renewal.get("problem"), errors.get(host), *first.get("problems", ()), *second.get("problems", ())]
        if second.get("unreachable"):
            problems.append("The connection was lost during the restart of Sentinel.")
        elif first.get("sentinel") == "pending" and "sentinel" not in second:
            problems.append("Sentinel keeps its old certificate, because another Sentinel has a problem.")
        for problem in dict.fromkeys(filter(None, problems)):
            hosts_by_problem.setdefault(problem, []).append(host)
        done = []
        if renewal.get("files") and host in loads:
            done.append(f"{'would renew and load' if check else 'renewed'} the certificates, valid until {renewal['until']}")
        if units := [unit.removesuffix(".service") for result in (first, second) for unit in result.get("loaded", ())]:
            done.append(f"{'would load' if check else 'loaded'} the certificates into {', '.join(units)}")
        if not done and not any(problems) and "days_left" in first:
            done.append(f"the certificates are loaded, and valid for {first['days_left']} more days")
        lines += [f"{host}: {text}" for text in done]
    lines += [f"PROBLEM on {', '.join(hosts)}: {problem}" for problem, hosts in hosts_by_problem.items()]
    backs_up = any(recipients)
    if not backs_up:
        lines.append(f"No backup is taken, because {'redis_backup_recipients is empty' if recipients else 'no broker host was reached'}.")
    text = "\n".join(printable(line, SHOWN_LENGTH, keep="\n") for line in lines)
    return {"text": text, "problems": bool(hosts_by_problem), "backs_up": backs_up}
