"""Chain verification of client certificates."""

from datetime import timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from support.samples.certificates import CLIENT, SERVER, SampleCA, build_unknown_extension

from strongroom_node.auth.cert import private_pki
from strongroom_node.auth.cert.trust import CertificateUntrusted, TrustAnchors, explain_unusable_ca

ANY_USAGE = x509.ObjectIdentifier("2.5.29.37.0")


def verify_chain(issued, *trusted, sent=None):
    now = trusted[0].now if isinstance(trusted[0], SampleCA) else issued.issuer.now
    others = [x509.load_der_x509_certificate(item) for item in (issued.chain[1:] if sent is None else sent)]
    authorities = TrustAnchors(tuple(item.certificate for item in trusted))
    return authorities.verify_chain(issued.certificate, tuple(others), now)


def test_chain_is_built_to_the_nearest_trust_anchor(ca):
    intermediate = SampleCA("Middle", ca)
    subordinate = SampleCA("Below", intermediate)
    assert len(verify_chain(ca.issue(), ca)) == 2
    assert len(verify_chain(subordinate.issue(), ca)) == 4
    assert len(verify_chain(subordinate.issue(), intermediate)) == 3
    assert len(verify_chain(subordinate.issue(), ca, intermediate)) == 3
    with pytest.raises(CertificateUntrusted, match=r"^$"):
        verify_chain(subordinate.issue(), ca, sent=[])


def test_leaf_without_sans_usages_or_common_name_is_accepted(ca):
    assert verify_chain(ca.issue("only a common name", usages=()), ca)
    assert verify_chain(ca.issue("", names=[x509.DNSName("a.example")]), ca)
    assert verify_chain(ca.issue(usages=(ANY_USAGE,)), ca)
    assert verify_chain(ca.issue(key=ed25519.Ed25519PrivateKey.generate()), ca)


def test_ca_with_noncritical_basic_constraints_is_accepted(ca):
    """OpenSSL's sample configuration has `basicConstraints = CA:true`, which is not critical."""
    policies = x509.CertificatePolicies([x509.PolicyInformation(x509.ObjectIdentifier("1.2.3.4"), None)]), True
    root = SampleCA("Plain root", is_critical=False, extensions=[policies])
    intermediate = SampleCA("Plain middle", root, is_critical=False)
    assert len(verify_chain(intermediate.issue(extensions=[policies]), root)) == 3
    short = SampleCA("Short", ca, is_critical=False, path_length=0)
    with pytest.raises(CertificateUntrusted, match="path length"):
        verify_chain(SampleCA("Below", short).issue(), ca)


def test_invalid_leaf_is_rejected_with_its_reason(ca):
    invalid = {
        "expired": ca.issue(days=-1),
        "usage": ca.issue(usages=(SERVER,)),
        "critical": ca.issue(extensions=[build_unknown_extension("1.2.3.4", "x", critical=True)]),
        "signature": SampleCA().issue(),  # another CA with the same name
    }
    for reason, issued in invalid.items():
        with pytest.raises(CertificateUntrusted, match=reason):
            verify_chain(issued, ca)
    not_yet_valid = ca.issue()
    with pytest.raises(CertificateUntrusted, match="not yet valid"):
        TrustAnchors((ca.certificate,)).verify_chain(not_yet_valid.certificate, (), ca.now - timedelta(days=2))


def test_client_certificate_cannot_act_as_a_ca(ca):
    client = ca.issue("client")
    forged = SampleCA("client", key=client.key)  # signs with the client's key and subject
    with pytest.raises(CertificateUntrusted, match="basicConstraints"):
        verify_chain(forged.issue("admin"), ca, sent=[client.der])
    with pytest.raises(CertificateUntrusted, match="basicConstraints"):
        verify_chain(forged.issue("admin"), client, sent=[])


def test_name_constraints_of_an_intermediate_are_enforced(ca):
    bound = x509.NameConstraints([x509.DNSName("team.example")], None), True
    narrow = SampleCA("Narrow", ca, extensions=[bound])
    assert verify_chain(narrow.issue(names=[x509.DNSName("a.team.example")]), ca)
    with pytest.raises(CertificateUntrusted, match="name constraints"):
        verify_chain(narrow.issue(names=[x509.DNSName("a.other.example")]), ca)


def test_pinned_leaf_is_trusted_only_on_an_exact_match_and_until_it_expires(ca):
    pinned, renewed = ca.issue("ann"), ca.issue("ann")
    assert verify_chain(pinned, pinned) == (pinned.certificate,)
    with pytest.raises(CertificateUntrusted):
        verify_chain(renewed, pinned)
    own = SampleCA("self-signed, as openssl req -x509 makes them")
    assert verify_chain(own, own) == (own.certificate,)
    old = ca.issue(days=-1)
    with pytest.raises(CertificateUntrusted, match="expired"):
        verify_chain(old, old)


def test_cycle_of_cross_signed_cas_hits_the_depth_limit(ca):
    """Without the limit, every permutation would be a candidate chain."""
    key = ec.generate_private_key(ec.SECP256R1())
    cycle = [SampleCA("Circle", key=key) for _ in range(12)]
    lure = SampleCA("Lure", SampleCA("Root"))  # names a trusted issuer, so that the search starts
    with pytest.raises(CertificateUntrusted, match="depth"):
        verify_chain(cycle[0].issue(), ca, sent=[item.der for item in (*cycle, lure)])


def test_cross_signed_intermediate_with_the_trusted_issuer_is_chosen(ca):
    """The intermediate is signed by an old and a new root, and the client sends both certificates."""
    key = ec.generate_private_key(ec.SECP256R1())
    old, new = SampleCA("Team", SampleCA("Old"), key=key), SampleCA("Team", ca, key=key)
    for sent in ([old.der, new.der], [new.der, old.der]):
        assert len(verify_chain(new.issue(), ca, sent=sent)) == 3


def test_version_1_leaf_is_accepted_from_a_root_or_an_intermediate(ca):
    bound = x509.NameConstraints([x509.DNSName("team.example")], None), True
    middle = SampleCA("Middle", ca, path_length=0, extensions=[bound])
    for issuer, anchor, length in ((ca, ca, 2), (middle, ca, 3), (middle, middle, 2)):
        leaf = issuer.issue_version_1()
        assert leaf.certificate.version is x509.Version.v1
        assert len(verify_chain(leaf, anchor)) == length


def test_version_1_leaf_is_held_to_the_rules_of_other_leaves(ca):
    client = ca.issue("client")
    short = SampleCA("Short", ca, path_length=0)
    servers = SampleCA("Servers", ca, extensions=[(x509.ExtendedKeyUsage([SERVER]), False)])
    weak = SampleCA("Weak", ca, key=ec.generate_private_key(ec.SECP256K1()))
    forged = SampleCA("client", key=client.key).issue_version_1()
    for reason, leaf, sent in (
        ("signature", SampleCA().issue_version_1(), []),
        ("^$", SampleCA("Other").issue_version_1(), []),
        ("signature", SampleCA("Middle", SampleCA()).issue_version_1(), None),
        ("algorithm", ca.issue_version_1(digest=hashes.SHA224), []),
        ("algorithm", weak.issue_version_1(), None),
        ("valid", SampleCA("Expired", ca, days=-1).issue_version_1(), None),
        ("usage", servers.issue_version_1(), None),
        ("path length", SampleCA("Below", short).issue_version_1(), None),
        ("extension", forged, [client.der]),
    ):
        with pytest.raises(CertificateUntrusted, match=reason):
            verify_chain(leaf, ca, sent=sent)
    not_a_ca = ca.issue(
        "client", key=client.key, extensions=[(x509.BasicConstraints(ca=False, path_length=None), True)]
    )
    with pytest.raises(CertificateUntrusted, match="cA must be asserted"):
        verify_chain(forged, ca, sent=[not_a_ca.der])


def test_version_1_leaf_cannot_have_extensions_because_no_constraint_would_check_them(ca):
    leaf = ca.issue_version_1(has_extensions=True)
    with pytest.raises(CertificateUntrusted, match="cannot have extensions"):
        verify_chain(leaf, ca)


def test_ca_with_a_short_rsa_key_is_rejected_and_explained_as_unusable():
    weak = SampleCA(key=rsa.generate_private_key(65537, 1024))
    assert "another key" in explain_unusable_ca(weak.certificate)
    with pytest.raises(CertificateUntrusted):
        verify_chain(weak.issue(), weak)
    assert not explain_unusable_ca(SampleCA(key=ed25519.Ed25519PrivateKey.generate()).certificate)


def test_leaf_may_be_marked_as_a_ca_and_a_ca_may_have_a_critical_usage_that_allows_clients(ca):
    assert verify_chain(SampleCA("as openssl req -x509 -CA makes them", ca), ca)
    clients, servers = (SampleCA(extensions=[(x509.ExtendedKeyUsage([usage]), True)]) for usage in (CLIENT, SERVER))
    assert verify_chain(clients.issue(), clients)
    with pytest.raises(CertificateUntrusted, match="usage"):
        verify_chain(servers.issue(), servers)


@pytest.mark.parametrize(
    "extension",
    [
        x509.NameConstraints([x509.DNSName(".example")], None),
        x509.NameConstraints([x509.UniformResourceIdentifier("a.example")], None),
        x509.InhibitAnyPolicy(0),
        x509.PolicyConstraints(0, 0),
    ],
)
def test_ca_with_a_constraint_outside_the_web_pki_is_usable(extension):
    root = SampleCA(extensions=[(extension, True)])
    names = [x509.DNSName("a.example"), x509.UniformResourceIdentifier("spiffe://a.example/b")]
    assert verify_chain(root.issue(names=names), root)
    assert not explain_unusable_ca(root.certificate)


def test_self_signed_version_1_certificate_is_a_ca_only_after_a_roles_first_certificate(ca):
    old = SampleCA("Old")
    old.certificate = old.issue_version_1("Old", key=old.key).certificate
    assert verify_chain(old.issue(), ca, old)
    with pytest.raises(CertificateUntrusted):
        verify_chain(old.issue(), old)


def test_chain_has_at_most_eight_intermediates(ca):
    issuer = ca
    for number in range(8):
        issuer = SampleCA(f"Level {number}", issuer, key=ed25519.Ed25519PrivateKey.generate())
    assert verify_chain(issuer.issue(), ca)
    with pytest.raises(CertificateUntrusted, match="depth"):
        verify_chain(SampleCA("Ninth", issuer).issue(), ca)


@pytest.mark.parametrize(
    ("name_type", "permitted", "excluded", "valid", "malformed"),
    [
        (x509.DNSName, "", "a.test", "*.b.test", ["a.test.", "x.a.test.", "x.a.test ", "x.a.test\0.b"]),
        (x509.DNSName, "a.test", "", "x_y.a.test", ["b.test\0.a.test", "x..a.test"]),
        (x509.RFC822Name, "", "ann@a.test", "bob+x@a.test", ['"ann"@a.test', "ann@a.test."]),
        (x509.RFC822Name, "a.test", "", "o'neil@a.test", ["ann@b.test@a.test"]),
        (x509.UniformResourceIdentifier, "", "a.test", "s://1.test:1/x", ["s://%61.test/", "s://127.0.0.1/"]),
        (x509.UniformResourceIdentifier, "a.test", "", "s://ann@a.test", ["s://b.test\\@a.test"]),
    ],
)
def test_malformed_name_does_not_pass_a_name_constraint(name_type, permitted, excluded, valid, malformed):
    constraints = x509.NameConstraints(*([name_type(name)] if name else None for name in (permitted, excluded)))
    root = SampleCA(key=ed25519.Ed25519PrivateKey.generate(), extensions=[(constraints, True)])
    assert verify_chain(root.issue(names=[name_type(valid)]), root)
    for name in malformed:
        with pytest.raises(CertificateUntrusted, match="malformed SAN"):
            verify_chain(root.issue(names=[name_type._init_without_validation(name)]), root)


def test_critical_extension_that_only_openssl_knows_is_rejected(ca):
    only_for_servers = build_unknown_extension("2.16.840.1.113730.1.1", b"\x03\x02\x06\x40", critical=True)
    for extension in (only_for_servers, (x509.OCSPNoCheck(), True)):
        for leaf in (ca.issue(extensions=[extension]), SampleCA("Middle", ca, extensions=[extension]).issue()):
            with pytest.raises(CertificateUntrusted, match="critical extension"):
                verify_chain(leaf, ca)


def test_openssl_receives_only_the_certificates_that_a_chain_can_contain(ca, monkeypatch):
    counts = []

    def count_certificates(_leaf, intermediates, anchors, _now):
        counts.append((len(intermediates), len(anchors)))
        raise ValueError

    monkeypatch.setattr(private_pki, "build_chain", count_certificates)
    forged = [SampleCA()]
    for number in range(20):
        forged.append(SampleCA(f"Level {number}", forged[-1]))
    anchors = TrustAnchors((ca.certificate, SampleCA("Other").certificate))
    sent = tuple(issuer.certificate for issuer in forged[1:])
    unknown_curve = forged[1].der.replace(bytes.fromhex("2a8648ce3d030107"), bytes.fromhex("2a8648ce3d03017f"))
    for level, intermediates in ((1, sent), (20, sent), (1, (x509.load_der_x509_certificate(unknown_curve),))):
        with pytest.raises(CertificateUntrusted):
            anchors.verify_chain(forged[level].issue().certificate, intermediates, ca.now)
    assert counts == [(1, 1), (9, 0), (0, 0)]
