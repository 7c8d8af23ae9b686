"""CRLs built from encoded entries, verified by `cryptography` and OpenSSL."""

import shutil
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa
from cryptography.hazmat.primitives.hashes import SHA256
from hypothesis import given, settings
from hypothesis import strategies as st
from support.samples.keys import rsa_key

from strongroom_node.engines.pki.batch import run_unbatched
from strongroom_node.engines.pki.x509.algorithms import RSASignatureOptions
from strongroom_node.engines.pki.x509.crl_builder import build_crl, build_crl_skeleton, encode_entry
from strongroom_node.engines.pki.x509.der import encode_extension
from strongroom_node.engines.pki.x509.keypair import encode_public_der
from strongroom_node.engines.pki.x509.signer import CASigner, to_datetime
from strongroom_node.engines.pki.x509.template import CertificateTemplate
from strongroom_node.sdk.crypto.certificates import encode_pem

pytestmark = pytest.mark.integration

NOW = 1_700_000_000
RSA = rsa_key()
KEYS = {
    "p256": (ec.generate_private_key(ec.SECP256R1()), RSASignatureOptions()),
    "p521": (ec.generate_private_key(ec.SECP521R1()), RSASignatureOptions()),
    "ed25519": (ed25519.Ed25519PrivateKey.generate(), RSASignatureOptions()),
    "mldsa": (mldsa.MLDSA44PrivateKey.generate(), RSASignatureOptions()),
    "rsa": (RSA, RSASignatureOptions(384)),
    "pss": (RSA, RSASignatureOptions(256, use_pss=True)),
}
NAME = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "Lists")])


def make_crl(kind, entries, base=None):
    private, options = KEYS[kind]
    signer = CASigner(NAME, private, x509.AuthorityKeyIdentifier.from_issuer_public_key(private.public_key()))
    skeleton = build_crl_skeleton(signer, options, 7, (NOW, NOW + 3600), base)
    return run_unbatched(build_crl(signer, options, skeleton, [encode_entry(*entry) for entry in entries]))


REVOKED = st.tuples(st.integers(1, 2**159 - 1), st.integers(0, 2**32), st.sampled_from([0, 1, 3, 4, 5]))


@settings(max_examples=60, deadline=None)
@given(st.sampled_from(sorted(KEYS)), st.lists(REVOKED, max_size=5, unique_by=lambda entry: entry[0]))
def test_crl_entries_round_trip(kind, entries):
    crl = x509.load_der_x509_crl(make_crl(kind, entries))
    assert crl.is_signature_valid(KEYS[kind][0].public_key())
    assert {entry.serial_number: int(entry.revocation_date_utc.timestamp()) for entry in crl} == {
        serial: time for serial, time, _ in entries
    }
    for entry in crl:
        reasons = [extension.value.reason for extension in entry.extensions]
        assert len(reasons) == (1 if {serial: reason for serial, _, reason in entries}[entry.serial_number] else 0)
    assert crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number == 7


@pytest.mark.parametrize("kind", ["p256", "ed25519"])
def test_tbs_cert_list_equals_that_of_the_cryptography_builder(kind):
    private = KEYS[kind][0]
    builder = (
        x509.CertificateRevocationListBuilder(NAME, to_datetime(NOW), to_datetime(NOW + 3600))
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(private.public_key()), critical=False)
        .add_extension(x509.CRLNumber(7), critical=False)
        .add_extension(x509.DeltaCRLIndicator(6), critical=True)
    )
    expected = builder.sign(private, SHA256() if kind == "p256" else None)
    assert x509.load_der_x509_crl(make_crl(kind, [], base=6)).tbs_certlist_bytes == expected.tbs_certlist_bytes


def test_delta_crl_has_a_critical_base_indicator():
    crl = x509.load_der_x509_crl(make_crl("p256", [(1, NOW, 0)], base=6))
    indicator = crl.extensions.get_extension_for_class(x509.DeltaCRLIndicator)
    assert (indicator.critical, indicator.value.crl_number) == (True, 6)


@pytest.mark.skipif(shutil.which("openssl") is None, reason="NO OPENSSL: lists were read by one program only")
@pytest.mark.parametrize("kind", ["p256", "pss"])
def test_openssl_verifies_the_crl(tmp_path, kind):
    private, options = KEYS[kind]
    signer = CASigner(NAME, private, x509.AuthorityKeyIdentifier.from_issuer_public_key(private.public_key()))
    ca_constraints = x509.BasicConstraints(True, None)
    contents = CertificateTemplate(
        subject=NAME.public_bytes(),
        not_before=NOW,
        not_after=NOW + 10**9,
        extensions={ca_constraints.oid: encode_extension(ca_constraints, critical=True)},
    )
    root = tmp_path / "root.pem"
    root.write_text(
        encode_pem(
            "CERTIFICATE",
            run_unbatched(signer.sign_certificate(contents, 1, encode_public_der(private.public_key()), options)).der,
        )
    )
    (tmp_path / "list").write_bytes(make_crl(kind, [(2**150 + number, NOW, number % 2) for number in range(300)]))
    process = subprocess.run(
        ["openssl", "crl", "-inform", "DER", "-in", tmp_path / "list", "-noout", "-text", "-CAfile", root],
        capture_output=True,
        text=True,
        check=False,
    )
    assert "verify OK" in process.stderr
    assert process.stdout.count("Serial Number:") == 300
    assert process.stdout.count("Key Compromise") == 150
