"""CRLs of the cert auth method: uploaded, fetched and refreshed."""

import ssl

import pytest
from cryptography import x509
from support.fakes.vault import running_fake
from support.samples.certificates import Authority, subject, unknown

from strongroom_node.auth.cert import ENGINE, revocation
from strongroom_node.sdk.errors import BadRequest


def to_pem(der):
    return ssl.DER_cert_to_PEM_cert(der).replace("CERTIFICATE", "X509 CRL")


@pytest.fixture
def server():
    with running_fake() as fake:
        yield fake


async def test_uploaded_crl_blocks_its_certificates_until_it_is_deleted(cert, authority):
    await cert.role("web", authority)
    ann, bob = authority.issue("ann"), authority.issue("bob")
    await cert.request("update", "crls/One", {"crl": to_pem(authority.revoke(ann))})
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
async def test_crl_with_a_negative_serial_number_is_accepted(cert, authority):
    """Rejecting the CRL because of one old certificate would admit every revoked certificate."""
    ann, bob = authority.issue("ann"), authority.issue("bob")
    first = ann.certificate.serial_number.to_bytes(20)
    crl = authority.revoke(ann, bob).replace(first, bytes((first[0] | 0x80,)) + first[1:])
    await cert.request("update", "crls/one", {"crl": to_pem(crl)})
    serials = (await cert.body("read", "crls/one"))["serials"]
    assert (len(serials), str(bob.certificate.serial_number) in serials) == (2, True)


async def test_pending_mfa_login_is_invalidated_by_revocation_or_role_deletion(cert, authority):
    await cert.role("web", authority)
    ann, bob, eve = (authority.issue(name) for name in ("ann", "bob", "eve"))
    await cert.request("update", "crls/one", {"crl": to_pem(authority.revoke(bob, eve))})
    login = await cert.login(ann)
    before = cert.standing(login)
    await cert.request("update", "crls/one", {"crl": to_pem(authority.revoke(bob, days=3))})
    assert cert.standing(login) == before, "a newer CRL without new entries keeps the login valid"
    for name, revoked in (("one", (ann,)), ("two", (ann, bob))):
        await cert.request("update", f"crls/{name}", {"crl": to_pem(authority.revoke(*revoked))})
        assert cert.standing(login) != before
        before = cert.standing(login)
    await cert.request("delete", "certs/web")
    assert cert.standing(login) != before


async def test_login_fails_if_the_certificate_is_revoked_during_verification(cert, authority, monkeypatch):
    await cert.role("web", authority)
    ann, run = authority.issue("ann"), cert.system.run_blocking

    async def run_then_revoke(work, *args):
        monkeypatch.undo()
        result = await run(work, *args)
        await cert.request("update", "crls/one", {"crl": to_pem(authority.revoke(ann))})
        return result

    monkeypatch.setattr(cert.system, "run_blocking", run_then_revoke)
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_revoked_intermediate_blocks_its_certificates(cert, authority):
    intermediate = Authority("Middle", authority)
    await cert.role("web", authority)
    ann = intermediate.issue("ann")
    assert await cert.login(ann)
    await cert.request("update", "crls/one", {"crl": to_pem(authority.revoke(intermediate))})
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_crl_applies_only_to_certificates_of_its_issuer(cert, authority):
    await cert.role("web", authority)
    ann = authority.issue("ann")
    await cert.request("update", "crls/other", {"crl": to_pem(Authority("Other").revoke(ann))})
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


async def test_delta_indirect_and_partial_crls_are_rejected(cert, authority, server):
    """A delta CRL that replaced the complete one would undo revocations."""
    ann, bob = authority.issue("ann"), authority.issue("bob")
    await cert.role("web", authority)
    complete = authority.revoke(
        ann, extensions=[build_distribution_point(only_contains_user_certs=True), (x509.CRLNumber(7), False)]
    )
    reason = frozenset([x509.ReasonFlags.key_compromise])
    other = x509.CertificateIssuer([x509.DirectoryName(authority.certificate.subject)])
    rejected = (
        (authority.revoke(bob, extensions=[(x509.DeltaCRLIndicator(7), True)]), "delta CRL"),
        (authority.revoke(bob, extensions=[build_distribution_point(indirect_crl=True)]), "indirect"),
        (authority.revoke(bob, extensions=[build_distribution_point(only_some_reasons=reason)]), "some reasons"),
        (authority.revoke(bob, extensions=[unknown("1.2.3.4", "x", critical=True)]), r"1\.2\.3\.4"),
        (authority.revoke(bob, of_each=[(other, True)]), r"2\.5\.29\.29"),
    )
    for body in (complete, *(crl_der for crl_der, _ in rejected)):
        server.answer("GET", "crl", body)
    await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    for crl, message in rejected:
        with pytest.raises(BadRequest, match=message):
            await cert.request("update", "crls/one", {"crl": to_pem(crl)})
        cert.engine.crl_refresh_times.clear()
        await ENGINE.periodic(cert.engine)
        assert await cert.login(bob)
        with pytest.raises(BadRequest, match="no chain matching"):
            await cert.login(ann)


async def test_invalid_crl_is_rejected(cert, authority):
    await cert.role("web", authority)
    forged = authority.revoke(signer=Authority("Root"))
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
    assert not cert.engine.load_crls()


async def test_crl_is_refetched_hourly_and_survives_invalid_responses(cert, authority, server):
    ann, bob = authority.issue("ann"), authority.issue("bob")
    await cert.role("web", authority)
    forged = authority.revoke(signer=Authority("Root"))
    for body in (authority.revoke(ann), authority.revoke(ann), forged, b"", authority.revoke(ann, bob, days=3)):
        server.answer("GET", "crl", body)
    url = f"{server.address}/v1/crl"
    await cert.request("update", "crls/one", {"url": url})
    data = await cert.body("read", "crls/one")
    assert data["cdp"] == {"url": url, "valid_until": "2023-11-15T22:13:20Z"}

    await ENGINE.periodic(cert.engine)
    await ENGINE.periodic(cert.engine)
    assert len(server.asked) == 2, "the next time is in an hour"
    for _forged_then_empty in range(2):
        cert.clock.advance(3600)
        await ENGINE.periodic(cert.engine)
        assert await cert.body("read", "crls/one") == data
        assert await cert.login(bob)
    await ENGINE.periodic(cert.engine)  # a failed fetch is retried immediately
    assert len(server.asked) == 5
    for issued in (ann, bob):
        with pytest.raises(BadRequest, match="no chain matching"):
            await cert.login(issued)


async def test_only_a_newer_crl_of_the_same_issuer_replaces_the_stored_one(cert, authority, server):
    """A CRL of an unknown CA cannot be verified, and an old CRL keeps its valid signature forever."""
    ann = authority.issue("ann")
    await cert.role("web", authority)
    older = Authority(now=authority.now.timestamp() - 60, key=authority.key).revoke(days=9)
    for body in (authority.revoke(ann), Authority("Nobody").revoke(), older):
        server.answer("GET", "crl", body)
    await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    for _ in range(2):
        cert.engine.crl_refresh_times.clear()
        await ENGINE.periodic(cert.engine)
        with pytest.raises(BadRequest, match="no chain matching"):
            await cert.login(ann)
    assert len(server.asked) == 3


@pytest.mark.parametrize("name", ["Nobody", "Root"])
async def test_verified_crl_replaces_an_unverified_one(cert, authority, server, name):
    """Otherwise a CRL forged before any role trusted its CA would decide revocations forever."""
    ann, bob = authority.issue("ann"), authority.issue("bob")
    forged = Authority(name, now=authority.now.timestamp() + 60).revoke(bob, days=9)
    for body in (forged, forged, authority.revoke(ann)):
        server.answer("GET", "crl", body)
    response = await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    assert "signature was not verified" in str(response.headers)
    await ENGINE.periodic(cert.engine)
    await cert.role("web", authority)
    cert.clock.advance(3600)
    await ENGINE.periodic(cert.engine)
    assert len(server.asked) == 3
    assert await cert.login(bob)
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_crl_issuer_name_is_compared_ignoring_case(cert, authority):
    ann = authority.issue("ann")
    await cert.role("web", authority)
    with pytest.raises(BadRequest, match="not signed by its issuer"):
        await cert.request("update", "crls/one", {"crl": to_pem(Authority().revoke(name=subject("ROOT")))})
    await cert.request("update", "crls/one", {"crl": to_pem(authority.revoke(ann, name=subject("ROOT")))})
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_crl_deleted_during_a_fetch_stays_deleted(cert, authority, server, monkeypatch):
    await cert.role("web", authority)
    for body in (authority.revoke(authority.issue("ann")), authority.revoke(authority.issue("bob"))):
        server.answer("GET", "crl", body)
    await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    fetch = revocation._fetch

    async def fetch_then_delete(engine, url):
        result = await fetch(engine, url)
        await cert.request("delete", "crls/one")
        return result

    monkeypatch.setattr(revocation, "_fetch", fetch_then_delete)
    await ENGINE.periodic(cert.engine)
    assert len(server.asked) == 2
    assert not cert.engine.load_crls()
