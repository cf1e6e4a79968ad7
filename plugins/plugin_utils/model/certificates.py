"""Filters that tell whether certificates are as they should be."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

#: Characters of a common name (RFC 5280, ub-common-name). Clients look at the alternative names.
LONGEST_COMMON_NAME = 64


def certificate_profile(common_name: str, alt_names: list[str] | None = None) -> dict[str, Any]:
    """Return the wanted fields of a certificate, as `community.crypto.x509_certificate_info` names them.

    Arguments:
        common_name: is cut to the length that X.509 allows.
        alt_names: such as `DNS:app1` and `IP:192.0.2.1`. Without any, the certificate is valid for clients only.
    """
    return {
        "basic_constraints": ["CA:FALSE"],
        "basic_constraints_critical": True,
        "key_usage": ["Digital Signature"],
        "key_usage_critical": True,
        "public_key_type": "ECC",
        "subject_ordered": [["commonName", common_name[:LONGEST_COMMON_NAME]]],
        "subject_alt_name": alt_names,
        "extended_key_usage": [*(["TLS Web Server Authentication"] if alt_names else []), "TLS Web Client Authentication"],
    }


def certificate_differences(info: dict[str, Any], profile: dict[str, Any]) -> list[str]:
    """Return the fields of a certificate that are not as its profile wants them, sorted.

    Arguments:
        info: what `community.crypto.x509_certificate_info` or `openssl_csr_info` says of it.
        profile: the wanted values of those fields that matter. Names and usages may come in any order.
    """

    def comparable(value: Any) -> Any:
        return sorted(map(json.dumps, value)) if isinstance(value, list) else value

    return sorted(field for field, wanted in profile.items() if comparable(info.get(field)) != comparable(wanted))


def certificates_are_due(found: Iterable[dict[str, Any]], days: int) -> bool:
    """Tell whether one of these certificates must be signed anew: it does not work, is older than its CA's file, or ends soon.

    A key that others can read is no reason.

    Arguments:
        found: what the module `certificate_check` returns of each.
        days: how many must be left.
    """
    return any({"ca", "certificate"} & one["problems"].keys() or one["older_than_ca"] or (one["days_left"] or 0) < days for one in found)
