"""Certificates that were taken back, and lists that say so."""

import ssl

import pytest
from cryptography import x509
from support.fakes.vault import running_fake
from support.samples.certificates import Authority, subject, unknown

from strongroom_node.auth.cert import ENGINE, revocation
from strongroom_node.sdk.errors import BadRequest


def pem(der):
    return ssl.DER_cert_to_PEM_cert(der).replace("CERTIFICATE", "X509 CRL")


@pytest.fixture
def server():
    with running_fake() as fake:
        yield fake


async def test_a_list_that_is_uploaded(cert, authority):
    await cert.role("web", authority)
    ann, bob = authority.issue("ann"), authority.issue("bob")
    await cert.request("update", "crls/One", {"crl": pem(authority.revoke(ann))})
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
async def test_a_list_may_have_a_negative_serial_number(cert, authority):
    """One of an old certificate does not keep out the list, which would let all revoked ones in."""
    ann, bob = authority.issue("ann"), authority.issue("bob")
    first = ann.certificate.serial_number.to_bytes(20)
    found = authority.revoke(ann, bob).replace(first, bytes((first[0] | 0x80,)) + first[1:])
    await cert.request("update", "crls/one", {"crl": pem(found)})
    serials = (await cert.body("read", "crls/one"))["serials"]
    assert (len(serials), str(bob.certificate.serial_number) in serials) == (2, True)


async def test_a_login_that_waits_for_its_second_factor_ends_with_its_certificate_or_role(cert, authority):
    await cert.role("web", authority)
    ann, bob, eve = (authority.issue(name) for name in ("ann", "bob", "eve"))
    await cert.request("update", "crls/one", {"crl": pem(authority.revoke(bob, eve))})
    login = await cert.login(ann)
    before = cert.standing(login)
    await cert.request("update", "crls/one", {"crl": pem(authority.revoke(bob, days=3))})
    assert cert.standing(login) == before, "each list has a successor, which seldom names more"
    for name, given in (("one", (ann,)), ("two", (ann, bob))):
        await cert.request("update", f"crls/{name}", {"crl": pem(authority.revoke(*given))})
        assert cert.standing(login) != before
        before = cert.standing(login)
    await cert.request("delete", "certs/web")
    assert cert.standing(login) != before


async def test_a_certificate_that_is_revoked_while_it_is_verified_lets_nobody_in(cert, authority, monkeypatch):
    await cert.role("web", authority)
    ann, run = authority.issue("ann"), cert.system.run_blocking

    async def slow(work, *args):
        monkeypatch.undo()
        found = await run(work, *args)
        await cert.request("update", "crls/one", {"crl": pem(authority.revoke(ann))})
        return found

    monkeypatch.setattr(cert.system, "run_blocking", slow)
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_authorities_are_revoked_too(cert, authority):
    middle = Authority("Middle", authority)
    await cert.role("web", authority)
    ann = middle.issue("ann")
    assert await cert.login(ann)
    await cert.request("update", "crls/one", {"crl": pem(authority.revoke(middle))})
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_numbers_count_for_their_own_authority_only(cert, authority):
    await cert.role("web", authority)
    ann = authority.issue("ann")
    await cert.request("update", "crls/other", {"crl": pem(Authority("Other").revoke(ann))})
    assert await cert.login(ann)


def point(**fields):
    place = [x509.UniformResourceIdentifier("http://crl.example/all.crl")]
    usual = {
        "full_name": place,
        "relative_name": None,
        "only_contains_user_certs": False,
        "only_contains_ca_certs": False,
        "only_some_reasons": None,
        "indirect_crl": False,
        "only_contains_attribute_certs": False,
    }
    return x509.IssuingDistributionPoint(**{**usual, **fields}), True


async def test_only_complete_lists_count(cert, authority, server):
    """A delta list in the place of the complete one would take revocations back."""
    ann, bob = authority.issue("ann"), authority.issue("bob")
    await cert.role("web", authority)
    whole = authority.revoke(ann, extensions=[point(only_contains_user_certs=True), (x509.CRLNumber(7), False)])
    reason = frozenset([x509.ReasonFlags.key_compromise])
    other = x509.CertificateIssuer([x509.DirectoryName(authority.certificate.subject)])
    refused = (
        (authority.revoke(bob, extensions=[(x509.DeltaCRLIndicator(7), True)]), "delta CRL"),
        (authority.revoke(bob, extensions=[point(indirect_crl=True)]), "indirect"),
        (authority.revoke(bob, extensions=[point(only_some_reasons=reason)]), "some reasons"),
        (authority.revoke(bob, extensions=[unknown("1.2.3.4", "x", critical=True)]), r"1\.2\.3\.4"),
        (authority.revoke(bob, of_each=[(other, True)]), r"2\.5\.29\.29"),
    )
    for body in (whole, *(each for each, _ in refused)):
        server.answer("GET", "crl", body)
    await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    for given, told in refused:
        with pytest.raises(BadRequest, match=told):
            await cert.request("update", "crls/one", {"crl": pem(given)})
        cert.engine.lists_due.clear()
        await ENGINE.periodic(cert.engine)
        assert await cert.login(bob)
        with pytest.raises(BadRequest, match="no chain matching"):
            await cert.login(ann)


async def test_lists_that_are_none(cert, authority):
    await cert.role("web", authority)
    forged = authority.revoke(signer=Authority("Root"))
    for given, told in (
        ({}, "one of 'crl' or 'url' must be provided"),
        ({"crl": "nonsense"}, "failed to parse CRL"),
        ({"crl": pem(forged)}, "not signed by its issuer"),
        ({"crl": "x" * (4 << 20) + "x"}, "limit of 4194304 characters"),
        ({"url": "file:///etc/passwd"}, "failed to fetch CRL"),
    ):
        with pytest.raises(BadRequest, match=told):
            await cert.request("update", "crls/one", given)
    assert await cert.request("list", "crls")
    assert not cert.engine.load_crls()


async def test_a_list_that_is_fetched_again(cert, authority, server):
    ann, bob = authority.issue("ann"), authority.issue("bob")
    await cert.role("web", authority)
    forged = authority.revoke(signer=Authority("Root"))
    for body in (authority.revoke(ann), authority.revoke(ann), forged, b"", authority.revoke(ann, bob, days=3)):
        server.answer("GET", "crl", body)
    url = f"{server.address}/v1/crl"
    await cert.request("update", "crls/one", {"url": url})
    shown = await cert.body("read", "crls/one")
    assert shown["cdp"] == {"url": url, "valid_until": "2023-11-15T22:13:20Z"}

    await ENGINE.periodic(cert.engine)
    await ENGINE.periodic(cert.engine)
    assert len(server.asked) == 2, "the next time is in an hour"
    for _forged_then_empty in range(2):
        cert.clock.advance(3600)
        await ENGINE.periodic(cert.engine)
        assert await cert.body("read", "crls/one") == shown
        assert await cert.login(bob)
    await ENGINE.periodic(cert.engine)  # what failed is tried again at once
    assert len(server.asked) == 5
    for issued in (ann, bob):
        with pytest.raises(BadRequest, match="no chain matching"):
            await cert.login(issued)


async def test_only_a_newer_list_of_the_same_authority_takes_the_place_of_one(cert, authority, server):
    """A list of an unknown authority is not checked, and an old one has the right signature for ever."""
    ann = authority.issue("ann")
    await cert.role("web", authority)
    older = Authority(now=authority.now.timestamp() - 60, key=authority.key).revoke(days=9)
    for body in (authority.revoke(ann), Authority("Nobody").revoke(), older):
        server.answer("GET", "crl", body)
    await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    for _ in range(2):
        cert.engine.lists_due.clear()
        await ENGINE.periodic(cert.engine)
        with pytest.raises(BadRequest, match="no chain matching"):
            await cert.login(ann)
    assert len(server.asked) == 3


@pytest.mark.parametrize("name", ["Nobody", "Root"])
async def test_a_list_that_was_checked_takes_the_place_of_one_that_could_not_be(cert, authority, server, name):
    """Whoever forged the first one, before a role had its authority, would decide for ever who is revoked."""
    ann, bob = authority.issue("ann"), authority.issue("bob")
    forged = Authority(name, now=authority.now.timestamp() + 60).revoke(bob, days=9)
    for body in (forged, forged, authority.revoke(ann)):
        server.answer("GET", "crl", body)
    answer = await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    assert "signature was not verified" in str(answer.headers)
    await ENGINE.periodic(cert.engine)
    await cert.role("web", authority)
    cert.clock.advance(3600)
    await ENGINE.periodic(cert.engine)
    assert len(server.asked) == 3
    assert await cert.login(bob)
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_an_authority_may_spell_its_name_otherwise_in_its_lists(cert, authority):
    ann = authority.issue("ann")
    await cert.role("web", authority)
    with pytest.raises(BadRequest, match="not signed by its issuer"):
        await cert.request("update", "crls/one", {"crl": pem(Authority().revoke(name=subject("ROOT")))})
    await cert.request("update", "crls/one", {"crl": pem(authority.revoke(ann, name=subject("ROOT")))})
    with pytest.raises(BadRequest, match="no chain matching"):
        await cert.login(ann)


async def test_a_list_that_is_deleted_while_it_is_fetched_stays_so(cert, authority, server, monkeypatch):
    await cert.role("web", authority)
    for body in (authority.revoke(authority.issue("ann")), authority.revoke(authority.issue("bob"))):
        server.answer("GET", "crl", body)
    await cert.request("update", "crls/one", {"url": f"{server.address}/v1/crl"})
    fetch = revocation._fetch

    async def slow(engine, url):
        found = await fetch(engine, url)
        await cert.request("delete", "crls/one")
        return found

    monkeypatch.setattr(revocation, "_fetch", slow)
    await ENGINE.periodic(cert.engine)
    assert len(server.asked) == 2
    assert not cert.engine.load_crls()
