"""Which certificates `maintain` signs, and what it reports."""

from datetime import UTC, datetime

import pytest
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations import maintain
from cryptography import x509
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

from support.authority import Authority, expire

DAY = 86400


@pytest.fixture
def authority(tmp_path):
    authority = Authority()
    (tmp_path / "ca.crt").write_bytes(authority.certificate)
    (tmp_path / "ca.key").write_bytes(authority._key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"secret")))
    return authority


def renew(directory, *contents, **changes):
    profile = {"subject_ordered": [["commonName", "app1"]]}
    certificates = [
        {"certificate": f"/{number}.crt", "present": {"content": content.decode()}, "profile": profile}
        for number, content in enumerate(contents)
    ]
    facts = {"forbidden": ["data1", "192.0.2.9"], "passphrase": "secret", "days": "397", "renew_days": 30} | changes
    return maintain.renew({}, certificates=certificates, directory=str(directory), **facts)


def signed(result):
    return [x509.load_pem_x509_certificate(file["content"].encode()) for file in result["files"]]


def days_left(result):
    return [(certificate.not_valid_after_utc - datetime.now(UTC)).days for certificate in signed(result)]


@pytest.mark.parametrize(("days", "expected"), [((30, 30), []), ((29, 29), [396, 396]), ((-9, -9), [396, 396]), ((396, 3), [396, 396])])
def test_both_certificates_are_renewed_if_one_is_due(authority, tmp_path, days, expected):
    result = renew(tmp_path, *(authority.issue(["app1"], left).certificate for left in days))
    assert (days_left(result), result["problem"]) == (expected, "")


def test_renewal_changes_only_the_dates_and_the_serial_number(authority, tmp_path):
    content = authority.issue(["app1", "192.0.2.1"], 1).certificate
    old, (new,) = x509.load_pem_x509_certificate(content), signed(renew(tmp_path, content))
    new.verify_directly_issued_by(x509.load_pem_x509_certificate(authority.certificate))
    assert (new.subject, new.public_key(), [*new.extensions]) == (old.subject, old.public_key(), [*old.extensions])
    assert new.serial_number != old.serial_number


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        (lambda _: b"", "missing or damaged"),
        (lambda _: Authority().issue(["app1"], 1).certificate, "not issued by the CA"),
        (lambda own: own.issue(["app2"], 1).certificate, "another host"),
        (lambda own: own.issue(["app1", "192.0.2.9"], 1).certificate, "another host"),
        (lambda own: own.certificate, "another host"),
    ],
)
def test_only_the_hosts_own_certificate_is_signed(authority, tmp_path, content, problem):
    result = renew(tmp_path, content(authority))
    assert result["files"] == []
    assert problem in result["problem"]


@pytest.mark.parametrize("change", [{"passphrase": "wrong"}, {"passphrase": ""}, {"days": 20}, {"days": 9999}, {"renew_days": "soon"}])
def test_bad_setting_is_reported_before_a_certificate_is_due(authority, tmp_path, change):
    assert next(iter(change)) in renew(tmp_path, authority.issue(["app1"], 300).certificate, **change)["problem"]


@pytest.mark.parametrize(("ca_days", "expected"), [(10, [9]), (2, []), (-1, [])])
def test_expiring_ca_is_reported_and_limits_the_renewal(authority, tmp_path, ca_days, expected):
    (tmp_path / "ca.crt").write_text(expire(authority.certificate.decode(), (tmp_path / "ca.key").read_bytes(), "secret", ca_days * DAY))
    result = renew(tmp_path, authority.issue(["app1"], 2).certificate)
    assert days_left(result) == expected
    assert "replace-ca" in result["problem"]


def test_problems_are_grouped_and_do_not_prevent_the_backup():
    report = maintain.report(
        {},
        renewals={host: {"problem": "The CA expires."} for host in "ab"},
        loads={host: {"sentinel": "pending", "days_left": 9} for host in "ab"},
        sentinels={"a": {"skipped": True}, "b": {"unreachable": True}},
        errors={"c": "No space\x1b"},
        recipients=[["age1"]],
        check=False,
    )
    assert (report["problems"], report["backs_up"]) == (True, True)
    assert report["text"].splitlines() == [
        "PROBLEM on a, b: The CA expires.",
        "PROBLEM on a: Sentinel keeps its old certificate, because another Sentinel has a problem.",
        "PROBLEM on b: The connection was lost during the restart of Sentinel.",
        "PROBLEM on c: No space\N{REPLACEMENT CHARACTER}",
    ]
