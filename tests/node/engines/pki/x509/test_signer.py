"""Certificates built from encoded fields must equal the output of `cryptography`'s builder, byte for byte."""

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, padding
from cryptography.hazmat.primitives.hashes import SHA3_256, SHA256, SHA384, SHA512
from hypothesis import given, settings
from hypothesis import strategies as st
from support.samples.keys import rsa_key

from strongroom_node.engines.pki.batch import run_unbatched
from strongroom_node.engines.pki.records import CertificateURLs, Role
from strongroom_node.engines.pki.x509.algorithms import RSASignatureOptions
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.csr import parse_csr
from strongroom_node.engines.pki.x509.der import OCTET_STRING, SEQUENCE, encode_element, encode_extension, get_member
from strongroom_node.engines.pki.x509.keypair import (
    CURVES,
    KeySpec,
    derive_public_der,
    encode_key_block,
    encode_public_der,
    generate_key,
)
from strongroom_node.engines.pki.x509.signer import (
    CASigner,
    to_datetime,
    to_issued_certificate,
)
from strongroom_node.engines.pki.x509.template import ApprovedRequest, CertificateTemplate, build_leaf_template
from strongroom_node.sdk.crypto.certificates import encode_der, encode_pem
from strongroom_node.sdk.errors import BadRequest

RSA = rsa_key()
KEYS = {
    "p256": (ec.generate_private_key(ec.SECP256R1()), RSASignatureOptions()),
    "p521": (ec.generate_private_key(ec.SECP521R1()), RSASignatureOptions()),
    "ed25519": (ed25519.Ed25519PrivateKey.generate(), RSASignatureOptions()),
    "mldsa": (mldsa.MLDSA65PrivateKey.generate(), RSASignatureOptions()),
    "rsa": (RSA, RSASignatureOptions(384)),
    "pss": (RSA, RSASignatureOptions(512, use_pss=True)),
}
BUILDER_OPTIONS = {
    "p256": {"algorithm": SHA256()},
    "p521": {"algorithm": SHA512()},
    "ed25519": {"algorithm": None},
    "mldsa": {"algorithm": None},
    "rsa": {"algorithm": SHA384()},
    "pss": {"algorithm": SHA512(), "rsa_padding": padding.PSS(padding.MGF1(SHA512()), padding.PSS.DIGEST_LENGTH)},
}
ISSUER = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "Issuer")])
TIMES = st.integers(-631_152_000, 253_402_300_799)
"""From 1950 to 9999; from 2050 on the year has four digits."""
TEXTS = st.text("aZ é漢*", min_size=1, max_size=64)


@pytest.mark.integration
@settings(max_examples=60, deadline=None)
@given(
    st.sampled_from(sorted(KEYS)),
    st.sampled_from(sorted(KEYS)),
    st.integers(1, 2**159 - 1),
    st.tuples(TIMES, TIMES).map(sorted),
    st.lists(TEXTS, max_size=2),
    st.integers(1, 40),
)
def test_tbs_certificate_equals_that_of_the_cryptography_builder(kind, subject_kind, serial, times, units, hosts):
    (private, options), public = KEYS[kind], KEYS[subject_kind][0].public_key()
    subject = x509.Name([x509.NameAttribute(x509.NameOID.ORGANIZATIONAL_UNIT_NAME, unit) for unit in units])
    names = x509.SubjectAlternativeName([x509.DNSName(f"host-{number}.example.com") for number in range(hosts)])
    extensions = [(x509.BasicConstraints(ca=False, path_length=None), True), (names, False)]
    signer = CASigner(ISSUER, private, x509.AuthorityKeyIdentifier.from_issuer_public_key(private.public_key()))
    encoded = {extension.oid: encode_extension(extension, critical=critical) for extension, critical in extensions}
    contents = CertificateTemplate(
        subject=subject.public_bytes(), not_before=times[0], not_after=times[1], extensions=encoded
    )
    issued = run_unbatched(signer.sign_certificate(contents, serial, encode_public_der(public), options))

    not_before, not_after = (to_datetime(seconds).replace(tzinfo=None) for seconds in times)
    builder = x509.CertificateBuilder(ISSUER, subject, public, serial, not_before, not_after)
    subject_key_id = x509.SubjectKeyIdentifier.from_public_key(public)
    for extension, critical in (*extensions, (subject_key_id, False), (signer.key_id, False)):
        builder = builder.add_extension(extension, critical)
    expected = builder.sign(private, **BUILDER_OPTIONS[kind])
    certificate = x509.load_der_x509_certificate(issued.der)
    assert certificate.tbs_certificate_bytes == expected.tbs_certificate_bytes
    assert certificate.signature_algorithm_parameters.__class__ is expected.signature_algorithm_parameters.__class__
    assert to_issued_certificate(ParsedCertificate(issued.der)) == issued


@pytest.mark.parametrize("kind", KEYS)
def test_signature_verifies_for_every_key_type(kind):
    private, options = KEYS[kind]
    signer = CASigner(ISSUER, private, x509.AuthorityKeyIdentifier.from_issuer_public_key(private.public_key()))
    contents = CertificateTemplate(subject=ISSUER.public_bytes(), not_before=0, not_after=1, extensions={})
    for serial in (1, 2):
        issued = run_unbatched(
            signer.sign_certificate(contents, serial, encode_public_der(private.public_key()), options)
        )
        root = x509.load_der_x509_certificate(issued.der)
        root.verify_directly_issued_by(root)


@pytest.mark.parametrize("kind", [*(KeySpec("ec", bits) for bits in CURVES), KeySpec("ed25519", 0)])
@pytest.mark.parametrize("form", ["der", "pkcs8"])
def test_derived_public_key_equals_that_of_cryptography(kind, form):
    private = generate_key(kind)
    assert derive_public_der(private, encode_key_block(private, form)) == encode_public_der(private.public_key())


@pytest.mark.parametrize(("bits", "digest"), [(256, SHA256()), (384, SHA384()), (256, SHA512()), (256, SHA3_256())])
def test_csr_is_accepted_only_with_proof_of_possession(bits, digest):
    csr = x509.CertificateSigningRequestBuilder(ISSUER).sign(generate_key(KeySpec("ec", bits)), digest)
    parsed = run_unbatched(parse_csr(encode_pem("CERTIFICATE REQUEST", encode_der(csr))))
    assert (parsed.subject.encoded, parsed.key) == (ISSUER.public_bytes(), encode_public_der(csr.public_key()))
    other = x509.CertificateSigningRequestBuilder(ISSUER).sign(generate_key(KeySpec("ec", bits)), digest)
    forged = encode_der(csr).replace(encode_public_der(csr.public_key()), encode_public_der(other.public_key()))
    with pytest.raises(BadRequest, match="request signature invalid"):
        run_unbatched(parse_csr(encode_pem("CERTIFICATE REQUEST", forged)))


@pytest.mark.integration
@given(
    st.text("aZ é漢*", max_size=21),
    st.lists(st.text("a-.1", min_size=1, max_size=130), max_size=9),
    st.lists(st.sampled_from(["a@example.com"]), max_size=1),
    st.lists(TEXTS, max_size=1),
    st.booleans(),
)
def test_encoded_subject_and_sans_parse_with_cryptography(common_name, hosts, emails, user_ids, has_units):
    role = Role(ou=("a", "é") if has_units else ())
    names = {"hosts": tuple(hosts), "emails": tuple(emails), "user_ids": tuple(user_ids)}
    allowed = ApprovedRequest(common_name=common_name, serial_number="", addresses=(), uris=(), **names)
    contents = build_leaf_template(role, allowed, CertificateURLs())
    rdns = [role.ou, [common_name] if common_name else [], *([user_id] for user_id in user_ids)]
    subject = x509.Name.from_bytes(contents.subject)
    assert [{item.value for item in rdn} for rdn in subject.rdns] == [set(rdn) for rdn in rdns if rdn]
    sans = [*map(x509.DNSName, sorted(hosts)), *map(x509.RFC822Name, emails)]
    expected = encode_extension(x509.SubjectAlternativeName(sans), critical=not subject.rdns) if sans else None
    assert contents.extensions.get(x509.SubjectAlternativeName.oid) == expected


@pytest.mark.parametrize("curve", [ec.SECP192R1(), ec.SECP256K1()])
def test_csr_with_an_unsupported_curve_is_rejected(curve):
    csr = x509.CertificateSigningRequestBuilder(ISSUER).sign(ec.generate_private_key(curve), SHA256())
    with pytest.raises(BadRequest, match="unknown key type"):
        run_unbatched(parse_csr(encode_pem("CERTIFICATE REQUEST", encode_der(csr))))


@pytest.mark.integration
@given(st.lists(st.sampled_from([0, 1, 127, 128, 255, 256, 65_535, 65_536]), min_size=1, max_size=5))
def test_get_member_returns_each_element_of_a_der_sequence(lengths):
    members = [encode_element(OCTET_STRING, bytes([0x80 + number]) * length) for number, length in enumerate(lengths)]
    encoded = encode_element(SEQUENCE, b"".join(members))
    assert [get_member(encoded, number) for number in range(len(members))] == members
