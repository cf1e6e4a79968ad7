"""Which certificates and keys the role pki may replace."""

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.probes.foreign_certificates import foreign_files

from support.authority import Authority
from support.preflight import ONE_HOST, PROBE, SECRET, site

GENERATED = Authority("Celery Platform production 2026-01-02 03:04:05")
COMPANY = Authority("Example Inc. CA")
OWN, RENEWED, FOREIGN = GENERATED.issue(["one"]), GENERATED.issue(["one"]), COMPANY.issue(["one"])


@pytest.mark.parametrize(
    ("contents", "authorities", "foreign"),
    [
        pytest.param([], [], [], id="new host"),
        pytest.param([GENERATED.certificate + COMPANY.certificate, *OWN], [], [], id="deployed"),
        pytest.param([GENERATED.certificate, b"", OWN.key], [], [], id="interrupted first run"),
        pytest.param([GENERATED.certificate, OWN.certificate, RENEWED.key], [], [], id="interrupted replacement"),
        pytest.param([COMPANY.certificate, *FOREIGN], [COMPANY], [], id="supplied CA signs"),
        pytest.param([COMPANY.certificate, *FOREIGN], [GENERATED], ["ca.crt", "host.crt", "host.key"], id="all foreign"),
        pytest.param([GENERATED.certificate, *FOREIGN], [GENERATED], ["host.crt", "host.key"], id="foreign pair"),
        pytest.param([b"", OWN.certificate, FOREIGN.key], [], ["host.key"], id="foreign key beside an own certificate"),
        pytest.param([b"", b"", FOREIGN.key], [], ["host.key"], id="foreign key"),
        pytest.param([COMPANY.certificate + GENERATED.certificate], [], ["ca.crt"], id="bundle of the system"),
        pytest.param([b"\x30\x82\xff"], [], ["ca.crt"], id="not PEM"),
    ],
)
def test_only_files_of_the_private_ca_may_be_replaced(tmp_path, contents, authorities, foreign):
    ca, certificate, key = paths = [tmp_path / name for name in ("ca.crt", "host.crt", "host.key")]
    for path, content in zip(paths, contents, strict=False):
        path.write_bytes(content)

    found = foreign_files(ca, [(certificate, key)], [authority.certificate.decode() for authority in authorities])

    assert [path.name for path in found] == foreign


def test_preflight_refuses_foreign_files(tmp_path, monkeypatch):
    monkeypatch.setitem(PROBE, "pki_foreign_files", {"paths": ["/etc/ssl/private/shop.key"]})

    (problem,) = site(tmp_path, {**ONE_HOST, "pki": ["one"]}, pki_ca_passphrase=SECRET).judge("pki")

    assert problem.startswith("pki_private_ca ")
    assert "/etc/ssl/private/shop.key" in problem
