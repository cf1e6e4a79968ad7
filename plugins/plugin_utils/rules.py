"""The short forms of a rule in a role's meta/rules.yml (docs/development/rules.md)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ansible.template import trust_as_template


def expanded(rule: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a rule with `that` and `allowed`, which `range` or `found` may imply.

    Raises:
        ValueError: if the rule has no condition, or combines `range` with another condition.
    """
    if "range" in rule:
        if rule.keys() & {"that", "found"}:
            raise ValueError(f"The rule for {rule['variable']} combines `range` with `that` or `found`. Write two rules.")
        implied = _range_rule(rule["variable"], *rule["range"])
        rule = {**{key: trust_as_template(text) for key, text in implied.items()}, **rule, "variable": implied["variable"]}
    if "that" in rule:
        return rule
    if "found" not in rule:
        raise ValueError(f"The rule for {rule['variable']} has no condition. Add `that`, `found` or `range`.")
    return {**rule, "that": trust_as_template(f"({rule['found']}) | length == 0")}


def _range_rule(name: str, low: float | None, high: float | None) -> dict[str, str]:
    """Return the rule for a number, or for a key of a list's entries. Both bounds are inclusive, and None is unbounded."""
    variable, _, key = name.partition(".")
    bounds = {test: bound for test, bound in (("ge", low), ("le", high)) if bound is not None}
    if len(bounds) == 2:
        allowed = f"a {key or 'number'} from {low} to {high}"
    else:
        allowed = (f"a {key} of " if key else "") + (f"{low} or more" if high is None else f"at most {high}")
    if key:
        values = f"{variable} | selectattr('{key}', 'defined') | map(attribute='{key}')"
        found = " + ".join(f"{values} | reject('{test}', {bound})" for test, bound in bounds.items())
        return {"variable": variable, "found": found, "allowed": allowed}
    within = " and ".join(f"{variable} is {test}({bound})" for test, bound in bounds.items())
    return {"variable": variable, "that": f"{variable} | default(none) is none or ({within})", "allowed": allowed}
