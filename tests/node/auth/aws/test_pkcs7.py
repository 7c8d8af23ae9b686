"""Signed data as AWS encodes it, and all that looks like it."""

import base64
import json
from contextlib import suppress
from pathlib import Path

import pytest
from cryptography import x509
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_node.auth.aws.documents import COMMERCIAL, load_certificate
from strongroom_node.auth.aws.pkcs7 import is_signed_by, verify_signed_data

MADE = json.loads((Path(__file__).parents[3] / "vectors" / "pkcs7.json").read_text())
CONTENT = MADE["content"].encode()
VECTORS = {
    name: (base64.b64decode(one["pkcs7"]), x509.load_pem_x509_certificate(one["certificate"].encode()))
    for name, one in MADE["vectors"].items()
}


@pytest.mark.parametrize("name", VECTORS)
def test_only_trusted_certificates_count(name):
    data, certificate = VECTORS[name]
    others = [other for kind, (_, other) in VECTORS.items() if kind != name]
    assert verify_signed_data(data, [*others, certificate]) == CONTENT
    for trusted in (others, []):  # the signer's own certificate is inside the data
        with pytest.raises(ValueError, match="verify"):
            verify_signed_data(data, trusted)


@pytest.mark.integration
@settings(max_examples=300)
@given(st.sampled_from(sorted(VECTORS)), st.integers(0, 1 << 16), st.integers(1, 255), st.booleans())
def test_no_change_gives_other_content(name, at, flipped, is_cut):
    data, certificate = VECTORS[name]
    at %= len(data)
    changed = data[:at] if is_cut else data[:at] + bytes([data[at] ^ flipped]) + data[at + 1 :]
    with suppress(ValueError, IndexError):
        assert verify_signed_data(changed, [certificate]) == CONTENT  # what is not covered by the signature may change


@pytest.mark.parametrize(
    "data", [b"", b"\x30", b"\x30\x80" * 5000, b"\x30\x84\xff\xff\xff\xff", b"\x30\x00", b"\x1f" * 9]
)
def test_what_is_no_signed_data(data):
    with pytest.raises((ValueError, IndexError)):
        verify_signed_data(data, [certificate for _, certificate in VECTORS.values()])


def test_the_certificate_that_comes_along_is_as_aws_made_it():
    certificate = load_certificate(COMMERCIAL)
    algorithm = certificate.signature_hash_algorithm
    assert is_signed_by(certificate, certificate.signature, certificate.tbs_certificate_bytes, algorithm)
