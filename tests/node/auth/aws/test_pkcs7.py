"""Verification of PKCS#7 signed data in the encodings of AWS, including malformed input."""

import base64
import json
import runpy
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_node.auth.aws import pkcs7
from strongroom_node.auth.aws.documents import COMMERCIAL_REGIONS_CERTIFICATE, load_certificate
from strongroom_node.auth.aws.pkcs7 import is_signed_by, verify_signed_data
from strongroom_node.sdk.crypto import keys

RECORDED = json.loads((Path(__file__).parents[3] / "vectors" / "pkcs7.json").read_text())
CONTENT = RECORDED["content"].encode()
VECTORS = {
    name: (base64.b64decode(one["pkcs7"]), x509.load_pem_x509_certificate(one["certificate"].encode()))
    for name, one in RECORDED["vectors"].items()
}


@pytest.mark.parametrize("name", VECTORS)
def test_signed_data_verifies_only_with_a_trusted_certificate(name):
    data, certificate = VECTORS[name]
    others = [other for kind, (_, other) in VECTORS.items() if kind != name]
    assert verify_signed_data(data, [*others, certificate]) == CONTENT
    for trusted in (others, []):  # the signer's certificate is embedded in the data
        with pytest.raises(ValueError, match="verify"):
            verify_signed_data(data, trusted)


@pytest.mark.integration
@settings(max_examples=300)
@given(st.sampled_from(sorted(VECTORS)), st.integers(0, 1 << 16), st.integers(1, 255), st.booleans())
def test_corrupted_signed_data_never_yields_different_content(name, at, flipped, is_cut):
    data, certificate = VECTORS[name]
    at %= len(data)
    changed = data[:at] if is_cut else data[:at] + bytes([data[at] ^ flipped]) + data[at + 1 :]
    with suppress(ValueError, IndexError):
        assert verify_signed_data(changed, [certificate]) == CONTENT  # bytes outside the signature may change


@pytest.mark.parametrize(
    "data", [b"", b"\x30", b"\x30\x80" * 5000, b"\x30\x84\xff\xff\xff\xff", b"\x30\x00", b"\x1f" * 9]
)
def test_malformed_signed_data_is_rejected(data):
    with pytest.raises((ValueError, IndexError)):
        verify_signed_data(data, [certificate for _, certificate in VECTORS.values()])


def test_bundled_aws_certificate_has_a_valid_self_signature():
    certificate = load_certificate(COMMERCIAL_REGIONS_CERTIFICATE)
    algorithm = certificate.signature_hash_algorithm
    assert is_signed_by(certificate, certificate.signature, certificate.tbs_certificate_bytes, algorithm)


def test_rsa_signatures_verify_with_a_library_that_has_no_dsa(monkeypatch):
    load_key = x509.Certificate.public_key

    def load_key_unless_dsa(certificate):
        if certificate.public_key_algorithm_oid == dsa_oid:
            raise UnsupportedAlgorithm("unknown key type")
        return load_key(certificate)

    dsa_oid = x509.PublicKeyAlgorithmOID.DSA
    monkeypatch.delattr(x509.PublicKeyAlgorithmOID, "DSA")
    monkeypatch.setattr(x509.Certificate, "public_key", load_key_unless_dsa)
    monkeypatch.setitem(sys.modules, "cryptography.hazmat.primitives.asymmetric.dsa", None)
    runpy.run_path(keys.__file__)  # the server cannot start without this module
    verify = runpy.run_path(pkcs7.__file__)["verify_signed_data"]
    (dsa_data, dsa_certificate), (rsa_data, rsa_certificate) = VECTORS["dsa-sha1"], VECTORS["rsa-sha256"]
    assert verify(rsa_data, [dsa_certificate, rsa_certificate]) == CONTENT
    with pytest.raises(ValueError, match="verify"):
        verify(dsa_data, [dsa_certificate])
