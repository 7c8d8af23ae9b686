"""Untrusted keys are loaded without the library's primality tests, and validated with one signature."""

import ssl

import pytest
from cryptography import x509
from support import keys
from support.certificates import Authority

from strongroom_node.sdk.certificates import load_certificate, load_public_key, pem, read_public_key
from strongroom_node.sdk.keys import PRIVATE_KEY_BYTES_MAX, load_private_key, load_subject_key, validate_private_key


@pytest.mark.parametrize(
    ("der", "reason"),
    [
        (keys.DH_PRIVATE, "Diffie-Hellman keys are not supported"),
        (keys.DSA_PRIVATE, "DSA private keys are not supported"),
        (bytes(PRIVATE_KEY_BYTES_MAX + 1), "larger than 16384 bytes"),
    ],
    ids=["DH", "DSA", "oversized"],
)
def test_an_expensive_private_key_is_rejected_before_it_is_loaded(der, reason):
    with pytest.raises(ValueError, match=reason):
        load_private_key(der)


def test_an_expensive_public_key_is_rejected_before_it_is_loaded():
    with pytest.raises(ValueError, match="Diffie-Hellman keys are not supported"):
        load_public_key(pem("PUBLIC KEY", keys.DH_PUBLIC))
    certificate = keys.replace_key(Authority().certificate, keys.DH_PUBLIC)
    with pytest.raises(ValueError, match=r"unknown key type 1\.2\.840\.113549\.1\.3\.1"):
        load_subject_key(x509.load_der_x509_certificate(certificate))
    for text in (pem("PUBLIC KEY", keys.DH_PUBLIC), pem("CERTIFICATE", certificate)):
        with pytest.raises(ValueError, match="no key in PEM") as raised:
            read_public_key(text)
        assert "support" in str(raised.value.__cause__)


def test_an_expensive_tls_client_key_never_reaches_openssl():
    with pytest.raises(ValueError, match="no certificate with its key") as raised:
        load_certificate(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), Authority().pem, pem("PRIVATE KEY", keys.DSA_PRIVATE))
    assert "DSA private keys" in str(raised.value.__context__)


def test_composite_factors_fail_the_signature_and_not_a_primality_test():
    key = load_private_key(keys.composite_key())
    with pytest.raises(ValueError, match="do not belong together"):
        validate_private_key(key)
    validate_private_key(keys.rsa_key())
