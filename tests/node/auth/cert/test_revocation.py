"""CRLs of the cert auth method: uploaded, fetched and refreshed."""

import ssl

import pytest
from cryptography import x509
from support.fakes.vault import FakeResponse, running_fake
from support.samples.certificates import SampleCA, build_unknown_extension, subject
from support.suites.differential.client_chains import KEY_TYPES, NO_MATCH

from strongroom_node.auth.cert import ENGINE, revocation
from strongroom_node.sdk.errors import BadRequest


def to_pem(der):
    return ssl.DER_cert_to_PEM_cert(der).replace("CERTIFICATE", "X509 CRL")


@pytest.fixture
def server():
    with running_fake() as fake:
        yield fake


async def test_uploaded_crl_blocks_its_certificates_until_it_is_deleted(cert, ca):
    await cert.role("web", ca)
    ann, bob = ca.issue("ann"), ca.issue("bob")
    await cert.request("update", "crls/One", {"crl": to_pem(ca.revoke(ann))})
    assert await cert.body("read", "crls/one") == {"serials": {str(ann.certificate.serial_number): {}}}
    assert await cert.login(bob)
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)
    assert await cert.body("list", "crls") == {"keys": ["one"]}
    await cert.request("delete", "crls/one")
    assert await cert.login(ann)
    with pytest.raises(BadRequest, match="no such CRL one"):
        await cert.request("read", "crls/one")


@pytest.mark.filterwarnings("ignore:Parsed a serial number")
async def test_crl_with_a_negative_serial_number_is_accepted(cert, ca):
    """Rejecting the CRL because of one old certificate would admit every revoked certificate."""
    ann, bob = ca.issue("ann"), ca.issue("bob")
    first = ann.certificate.serial_number.to_bytes(20)
    crl = ca.revoke(ann, bob).replace(first, b"\x80" + first[1:])  # 0xFF could be padding, which DER forbids
    await cert.request("update", "crls/one", {"crl": to_pem(crl)})
    serials = (await cert.body("read", "crls/one"))["serials"]
    assert (len(serials), str(bob.certificate.serial_number) in serials) == (2, True)


async def test_pending_mfa_login_is_invalidated_by_revocation_or_role_deletion(cert, ca):
    await cert.role("web", ca)
    ann, bob, eve = (ca.issue(name) for name in ("ann", "bob", "eve"))
    await cert.request("update", "crls/one", {"crl": to_pem(ca.revoke(bob, eve))})
    login = await cert.login(ann)
    before = cert.record_indexes(login)
    await cert.request("update", "crls/one", {"crl": to_pem(ca.revoke(bob, days=3))})
    assert cert.record_indexes(login) == before, "a newer CRL without new entries keeps the login valid"
    for name, revoked in (("one", (ann,)), ("two", (ann, bob))):
        await cert.request("update", f"crls/{name}", {"crl": to_pem(ca.revoke(*revoked))})
        assert cert.record_indexes(login) != before
        before = cert.record_indexes(login)
    await cert.request("delete", "certs/web")
    assert cert.record_indexes(login) != before


async def test_login_fails_if_the_certificate_is_revoked_during_verification(cert, ca, monkeypatch):
    await cert.role("web", ca)
    ann, run = ca.issue("ann"), cert.system.run_blocking

    async def run_then_revoke(work, *args):
        monkeypatch.undo()
        result = await run(work, *args)
        await cert.request("update", "crls/one", {"crl": to_pem(ca.revoke(ann))})
        return result

    monkeypatch.setattr(cert.system, "run_blocking", run_then_revoke)
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_revoked_intermediate_blocks_its_certificates(cert, ca):
    intermediate = SampleCA("Middle", ca)
    await cert.role("web", ca)
    ann = intermediate.issue("ann")
    assert await cert.login(ann)
    await cert.request("update", "crls/one", {"crl": to_pem(ca.revoke(intermediate))})
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_crl_applies_only_to_certificates_of_its_issuer(cert, ca):
    await cert.role("web", ca)
    ann = ca.issue("ann")
    await cert.request("update", "crls/other", {"crl": to_pem(SampleCA("Other").revoke(ann))})
    assert await cert.login(ann)


def build_distribution_point(**fields):
    urls = [x509.UniformResourceIdentifier("http://crl.example/all.crl")]
    defaults = {
        "full_name": urls,
        "relative_name": None,
        "only_contains_user_certs": False,
        "only_contains_ca_certs": False,
        "only_some_reasons": None,
        "indirect_crl": False,
        "only_contains_attribute_certs": False,
    }
    return x509.IssuingDistributionPoint(**{**defaults, **fields}), True


async def test_delta_indirect_and_partial_crls_are_rejected(cert, ca, server):
    """A delta CRL that replaced the complete one would undo revocations."""
    ann, bob = ca.issue("ann"), ca.issue("bob")
    await cert.role("web", ca)
    complete = ca.revoke(
        ann, extensions=[build_distribution_point(only_contains_user_certs=True), (x509.CRLNumber(7), False)]
    )
    reason = frozenset([x509.ReasonFlags.key_compromise])
    other = x509.CertificateIssuer([x509.DirectoryName(ca.certificate.subject)])
    rejected = (
        (ca.revoke(bob, extensions=[(x509.DeltaCRLIndicator(7), True)]), "delta CRL"),
        (ca.revoke(bob, extensions=[build_distribution_point(indirect_crl=True)]), "indirect"),
        (ca.revoke(bob, extensions=[build_distribution_point(only_some_reasons=reason)]), "onlySomeReasons"),
        (ca.revoke(bob, extensions=[build_unknown_extension("1.2.3.4", "x", critical=True)]), r"1\.2\.3\.4"),
        (ca.revoke(bob, of_each=[(other, True)]), r"2\.5\.29\.29"),
    )
    for body in (complete, *(crl_der for crl_der, _ in rejected)):
        server.add_response("GET", "crl", body)
    await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    for crl, message in rejected:
        with pytest.raises(BadRequest, match=message):
            await cert.request("update", "crls/one", {"crl": to_pem(crl)})
        cert.engine.crl_refresh_times.clear()
        await ENGINE.periodic(cert.engine)
        assert await cert.login(bob)
        with pytest.raises(BadRequest, match="no chain matching"):
            await cert.login(ann)


async def test_invalid_crl_is_rejected(cert, ca):
    await cert.role("web", ca)
    forged = ca.revoke(signer=SampleCA("Root"))
    for fields, message in (
        ({}, "one of 'crl' or 'url' must be provided"),
        ({"crl": "nonsense"}, "failed to parse CRL"),
        ({"crl": to_pem(forged)}, "not signed by its issuer"),
        ({"crl": "x" * (4 << 20) + "x"}, "limit of 4194304 characters"),
        ({"url": "file:///etc/passwd"}, "failed to fetch CRL"),
    ):
        with pytest.raises(BadRequest, match=message):
            await cert.request("update", "crls/one", fields)
    assert await cert.request("list", "crls")
    assert not await cert.engine.load_crls()


async def test_crl_is_refetched_hourly_and_survives_invalid_responses(cert, ca, server):
    ann, bob = ca.issue("ann"), ca.issue("bob")
    await cert.role("web", ca)
    forged = ca.revoke(signer=SampleCA("Root"))
    for body in (ca.revoke(ann), ca.revoke(ann), forged, b"", ca.revoke(ann, bob, days=3)):
        server.add_response("GET", "crl", body)
    url = f"{server.address}/v1/crl"
    await cert.request("update", "crls/one", {"url": url})
    data = await cert.body("read", "crls/one")
    assert data["cdp"] == {"url": url, "valid_until": "2023-11-15T22:13:20Z"}

    await ENGINE.periodic(cert.engine)
    await ENGINE.periodic(cert.engine)
    assert len(server.requests) == 2, "the next time is in an hour"
    for _forged_then_empty in range(2):
        cert.clock.advance(3600)
        await ENGINE.periodic(cert.engine)
        assert await cert.body("read", "crls/one") == data
        assert await cert.login(bob)
    await ENGINE.periodic(cert.engine)  # a failed fetch is retried immediately
    assert len(server.requests) == 5
    for issued in (ann, bob):
        with pytest.raises(BadRequest, match="no chain matching"):
            await cert.login(issued)


async def test_only_a_newer_crl_of_the_same_issuer_replaces_the_stored_one(cert, ca, server):
    """A CRL of an unknown CA cannot be verified, and an old CRL keeps its valid signature forever."""
    ann = ca.issue("ann")
    await cert.role("web", ca)
    older = SampleCA(now=ca.now.timestamp() - 60, key=ca.key).revoke(days=9)
    for body in (ca.revoke(ann), SampleCA("Nobody").revoke(), older):
        server.add_response("GET", "crl", body)
    await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    for _ in range(2):
        cert.engine.crl_refresh_times.clear()
        await ENGINE.periodic(cert.engine)
        with pytest.raises(BadRequest, match="no chain matching"):
            await cert.login(ann)
    assert len(server.requests) == 3


@pytest.mark.parametrize("name", ["Nobody", "Root"])
async def test_verified_crl_replaces_an_unverified_one(cert, ca, server, name):
    """Otherwise a CRL forged before any role trusted its CA would decide revocations forever."""
    ann, bob = ca.issue("ann"), ca.issue("bob")
    forged = SampleCA(name, now=ca.now.timestamp() + 60).revoke(bob, days=9)
    for body in (forged, forged, ca.revoke(ann)):
        server.add_response("GET", "crl", body)
    response = await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    assert "signature was not verified" in str(response.headers)
    await ENGINE.periodic(cert.engine)
    await cert.role("web", ca)
    cert.clock.advance(3600)
    await ENGINE.periodic(cert.engine)
    assert len(server.requests) == 3
    assert await cert.login(bob)
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_crl_issuer_name_is_compared_ignoring_case(cert, ca):
    ann = ca.issue("ann")
    await cert.role("web", ca)
    with pytest.raises(BadRequest, match="not signed by its issuer"):
        await cert.request("update", "crls/one", {"crl": to_pem(SampleCA().revoke(name=subject("ROOT")))})
    await cert.request("update", "crls/one", {"crl": to_pem(ca.revoke(ann, name=subject("ROOT")))})
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_crl_deleted_during_a_fetch_stays_deleted(cert, ca, server, monkeypatch):
    await cert.role("web", ca)
    for body in (ca.revoke(ca.issue("ann")), ca.revoke(ca.issue("bob"))):
        server.add_response("GET", "crl", body)
    await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    fetch = revocation._fetch_crl

    async def fetch_then_delete(engine, url):
        result = await fetch(engine, url)
        await cert.request("delete", "crls/one")
        return result

    monkeypatch.setattr(revocation, "_fetch_crl", fetch_then_delete)
    await ENGINE.periodic(cert.engine)
    assert len(server.requests) == 2
    assert not await cert.engine.load_crls()


async def test_chain_of_a_trusted_client_certificate_verifies_crls(cert, ca):
    ann = ca.issue("ann")
    await cert.request("update", "certs/ann", {"certificate": ann.pem + ca.pem})
    with pytest.raises(BadRequest, match="not signed by its issuer"):
        await cert.request("update", "crls/one", {"crl": to_pem(SampleCA().revoke(ann))})


@pytest.mark.parametrize("key_type", KEY_TYPES)
async def test_ca_of_each_key_type_revokes_by_crl_and_ocsp(cert, key_type):
    ca, forger = (SampleCA(key=KEY_TYPES[key_type]()) for _ in range(2))
    ann = ca.issue()
    with running_fake() as server:
        await cert.role("web", ca, ocsp_enabled=True, ocsp_servers_override=f"{server.address}/ocsp")
        server.responses["POST", "/ocsp"] = [FakeResponse(200, ca.build_ocsp_response(ann, signer=forger), {})]
        with pytest.raises(BadRequest, match=NO_MATCH):
            await cert.login(ann)
        server.responses["POST", "/ocsp"] = [FakeResponse(200, ca.build_ocsp_response(ann), {})]
        assert await cert.login(ann)
        await cert.request("update", "crls/one", {"crl": to_pem(ca.revoke(ann))})
        with pytest.raises(BadRequest, match=NO_MATCH):
            await cert.login(ann)


async def test_pinned_certificate_is_rejected_once_an_issuer_in_its_role_is_revoked(cert, ca):
    intermediate = SampleCA("Intermediate", ca)
    ann = intermediate.issue()
    await cert.request("update", "certs/web", {"certificate": ann.pem + intermediate.pem + ca.pem})
    assert await cert.login(ann)
    await cert.request("update", "crls/root", {"crl": to_pem(ca.revoke(intermediate))})
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)
