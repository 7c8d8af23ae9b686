"""Untrusted keys are loaded without the library's primality tests, and validated with one signature."""

import ssl

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from support.samples import keys
from support.samples.certificates import SampleCA

from strongroom_node.sdk.crypto.certificates import (
    encode_pem,
    load_certificate,
    load_public_key,
    parse_pem_blocks,
    read_public_key,
)
from strongroom_node.sdk.crypto.keys import (
    PRIVATE_KEY_BYTES_MAX,
    load_private_key,
    load_subject_key,
    validate_private_key,
)


@pytest.mark.parametrize(
    ("der", "reason"),
    [
        (keys.DH_PRIVATE, "Diffie-Hellman keys are not supported"),
        (keys.DSA_PRIVATE, "DSA private keys are not supported"),
        (bytes(PRIVATE_KEY_BYTES_MAX + 1), "larger than 16384 bytes"),
    ],
    ids=["DH", "DSA", "oversized"],
)
def test_private_key_that_could_be_slow_to_load_is_rejected_before_loading(der, reason):
    with pytest.raises(ValueError, match=reason):
        load_private_key(der)


def test_an_expensive_public_key_is_rejected_before_it_is_loaded():
    with pytest.raises(ValueError, match="Diffie-Hellman keys are not supported"):
        load_public_key(encode_pem("PUBLIC KEY", keys.DH_PUBLIC))
    certificate = keys.replace_key(SampleCA().certificate, keys.DH_PUBLIC)
    with pytest.raises(ValueError, match=r"unknown key type 1\.2\.840\.113549\.1\.3\.1"):
        load_subject_key(x509.load_der_x509_certificate(certificate))
    for text in (encode_pem("PUBLIC KEY", keys.DH_PUBLIC), encode_pem("CERTIFICATE", certificate)):
        with pytest.raises(ValueError, match="no key in PEM") as raised:
            read_public_key(text)
        assert "support" in str(raised.value.__cause__)


def test_dsa_tls_client_key_is_rejected_before_openssl_loads_it():
    with pytest.raises(ValueError, match="not a valid certificate and private key pair") as raised:
        load_certificate(
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), SampleCA().pem, encode_pem("PRIVATE KEY", keys.DSA_PRIVATE)
        )
    assert "DSA private keys" in str(raised.value.__context__)


def test_rsa_key_with_composite_factors_loads_but_fails_validation():
    key = load_private_key(keys.composite_key())
    with pytest.raises(ValueError, match="the private key does not match its public key"):
        validate_private_key(key)
    validate_private_key(keys.rsa_key())


LAX_PEM = {
    "no line breaks": lambda text: text.replace("\n", ""),
    "header": lambda text: text.replace("\n", "\nComment: key-1\n\n", 1),
    "truncated second block": lambda text: f"{text}\n-----BEGIN PUBLIC KEY-----\nMII",
}


@pytest.mark.parametrize("variant", LAX_PEM)
def test_a_public_key_in_lax_pem_is_loaded_and_checked(variant):
    key = ec.generate_private_key(ec.SECP256R1()).public_key()
    text = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    assert read_public_key(LAX_PEM[variant](text)) == key
    with pytest.raises(ValueError, match="Diffie-Hellman keys are not supported"):
        load_public_key(LAX_PEM[variant](encode_pem("PUBLIC KEY", keys.DH_PUBLIC)))


def test_public_key_in_pkcs1_format_is_parsed():
    key = rsa.RSAPublicNumbers(65537, (1 << 2047) + 1).public_key()
    assert read_public_key(key.public_bytes(Encoding.PEM, PublicFormat.PKCS1).decode()) == key


def test_pem_block_without_line_breaks_is_accepted():
    assert parse_pem_blocks(encode_pem("PRIVATE KEY", b"key").replace("\n", "")) == [("PRIVATE KEY", b"key")]
