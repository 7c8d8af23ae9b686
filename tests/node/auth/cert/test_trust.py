"""Certificates that want to be somebody's."""

from datetime import timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from support.samples.certificates import SERVER, Authority, unknown

from strongroom_node.auth.cert.trust import CertificateUntrusted, TrustAnchors

ANY_USAGE = x509.ObjectIdentifier("2.5.29.37.0")


def chain_of(issued, *trusted, sent=None):
    now = trusted[0].now if isinstance(trusted[0], Authority) else issued.issuer.now
    others = [x509.load_der_x509_certificate(each) for each in (issued.chain[1:] if sent is None else sent)]
    authorities = TrustAnchors(tuple(each.certificate for each in trusted))
    return authorities.verify_chain(issued.certificate, tuple(others), now)


def test_the_way_to_an_authority(authority):
    middle = Authority("Middle", authority)
    below = Authority("Below", middle)
    assert len(chain_of(authority.issue(), authority)) == 2
    assert len(chain_of(below.issue(), authority)) == 4
    assert len(chain_of(below.issue(), middle)) == 3
    assert len(chain_of(below.issue(), authority, middle)) == 3
    with pytest.raises(CertificateUntrusted, match=r"^$"):
        chain_of(below.issue(), authority, sent=[])


def test_what_authorities_of_companies_leave_out(authority):
    assert chain_of(authority.issue("only a common name", usages=()), authority)
    assert chain_of(authority.issue("", names=[x509.DNSName("a.example")]), authority)
    assert chain_of(authority.issue(usages=(ANY_USAGE,)), authority)
    assert chain_of(authority.issue(key=ed25519.Ed25519PrivateKey.generate()), authority)


def test_authorities_as_openssl_makes_them(authority):
    """Its sample configuration offers `basicConstraints = CA:true`, which is not critical."""
    policies = x509.CertificatePolicies([x509.PolicyInformation(x509.ObjectIdentifier("1.2.3.4"), None)]), True
    root = Authority("Plain root", is_critical=False, extensions=[policies])
    middle = Authority("Plain middle", root, is_critical=False)
    assert len(chain_of(middle.issue(extensions=[policies]), root)) == 3
    short = Authority("Short", authority, is_critical=False, path_length=0)
    with pytest.raises(CertificateUntrusted, match="path length"):
        chain_of(Authority("Below", short).issue(), authority)


def test_what_may_not_log_in(authority):
    refused = {
        "expired": authority.issue(days=-1),
        "usage": authority.issue(usages=(SERVER,)),
        "critical": authority.issue(extensions=[unknown("1.2.3.4", "x", critical=True)]),
        "signature": Authority().issue(),  # another authority of the same name
    }
    for reason, issued in refused.items():
        with pytest.raises(CertificateUntrusted, match=reason):
            chain_of(issued, authority)
    young = authority.issue()
    with pytest.raises(CertificateUntrusted, match="not yet valid"):
        TrustAnchors((authority.certificate,)).verify_chain(young.certificate, (), authority.now - timedelta(days=2))


def test_a_client_is_no_authority(authority):
    client = authority.issue("client")
    forged = Authority("client", key=client.key)  # signs with the client's key, in its name
    with pytest.raises(CertificateUntrusted, match="basicConstraints"):
        chain_of(forged.issue("admin"), authority, sent=[client.der])
    with pytest.raises(CertificateUntrusted, match="basicConstraints"):
        chain_of(forged.issue("admin"), client, sent=[])


def test_names_an_authority_may_not_give(authority):
    bound = x509.NameConstraints([x509.DNSName("team.example")], None), True
    narrow = Authority("Narrow", authority, extensions=[bound])
    assert chain_of(narrow.issue(names=[x509.DNSName("a.team.example")]), authority)
    with pytest.raises(CertificateUntrusted, match="name constraints"):
        chain_of(narrow.issue(names=[x509.DNSName("a.other.example")]), authority)


def test_a_certificate_may_be_trusted_by_itself(authority):
    pinned, renewed = authority.issue("ann"), authority.issue("ann")
    assert chain_of(pinned, pinned) == (pinned.certificate,)
    with pytest.raises(CertificateUntrusted):
        chain_of(renewed, pinned)
    own = Authority("self-signed, as openssl req -x509 makes them")
    assert chain_of(own, own) == (own.certificate,)
    old = authority.issue(days=-1)
    with pytest.raises(CertificateUntrusted, match="expired"):
        chain_of(old, old)


def test_many_authorities_that_sign_each_other_cost_little(authority):
    """Every order of them is a way that would have to be looked at."""
    key = ec.generate_private_key(ec.SECP256R1())
    circle = [Authority("Circle", key=key) for _ in range(12)]
    lure = Authority("Lure", Authority("Root"))  # names a known authority, so that it is worth looking
    with pytest.raises(CertificateUntrusted, match="depth"):
        chain_of(circle[0].issue(), authority, sent=[each.der for each in (*circle, lure)])


def test_of_two_with_one_name_the_nearer_goes_first(authority):
    """An authority that was signed by an old root and a new one; the client sends both."""
    key = ec.generate_private_key(ec.SECP256R1())
    old, new = Authority("Team", Authority("Old"), key=key), Authority("Team", authority, key=key)
    for sent in ([old.der, new.der], [new.der, old.der]):
        assert len(chain_of(new.issue(), authority, sent=sent)) == 3
