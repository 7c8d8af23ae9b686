"""Test vectors of each primitive's specification (tests/vectors/transit.json)."""

import json
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import hashes, keywrap
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa, utils

from strongroom_node.engines.transit import versions
from strongroom_node.engines.transit.crypto.asymmetric import (
    ECDSAVersion,
    Ed25519Version,
    RSAVersion,
    encode_public_der,
)
from strongroom_node.engines.transit.crypto.derivation import compute_hmac_sha256, derive_key_bytes
from strongroom_node.engines.transit.crypto.material import CipherVersion, KeyVersion, VersionRecord
from strongroom_node.engines.transit.crypto.signature_options import HASHES, SignatureOptions
from strongroom_node.engines.transit.key_types import KEY_TYPES
from strongroom_node.engines.transit.record import HKDF, TransitKey

VECTORS = json.loads((Path(__file__).parents[3] / "vectors" / "transit.json").read_text())
KEY = TransitKey(id="", type="aes256-gcm96", creation_times=(0,))


def parametrize_vectors(group):
    return pytest.mark.parametrize("vector", VECTORS[group], ids=lambda vector: vector["source"])


def decode_hex_fields(vector, *names):
    return [bytes.fromhex(vector[name]) for name in names]


@parametrize_vectors("aead")
def test_aead_matches_the_vector(vector):
    secret, nonce, associated, plaintext, body, tag = decode_hex_fields(
        vector, "key", "nonce", "associated", "plaintext", "ciphertext", "tag"
    )
    kind = KEY_TYPES[vector["type"]]
    assert len(nonce) == kind.nonce_bytes
    assert kind.cipher(secret).encrypt(nonce, plaintext, associated) == body + tag
    version = CipherVersion(VersionRecord(type=kind.name, secret=secret))
    assert version.decrypt(KEY, nonce + body + tag, b"", associated) == plaintext


@parametrize_vectors("hkdf")
def test_hkdf_matches_the_vector(vector):
    secret, context, output = decode_hex_fields(vector, "secret", "context", "output")
    assert derive_key_bytes(HKDF, secret, context, len(output)) == output


@parametrize_vectors("hmac")
def test_hmac_matches_the_vector(vector):
    key, data, mac = decode_hex_fields(vector, "key", "data", "mac")
    assert KeyVersion(VersionRecord(type="hmac", hmac_key=key)).compute_hmac(vector["hash"], data) == mac
    if vector["hash"] == "sha2-256":
        assert compute_hmac_sha256(key, data) == mac


@parametrize_vectors("ed25519")
def test_ed25519_matches_the_vector(vector):
    secret, public, message, signature = decode_hex_fields(vector, "secret", "public", "message", "signature")
    stored = versions.build_ed25519_record_with_hmac_key(ed25519.Ed25519PrivateKey.from_private_bytes(secret))
    assert stored.secret == secret + public
    version = Ed25519Version(stored)
    options = SignatureOptions(HASHES["sha2-256"])
    assert version.sign(message, options) == signature
    assert version.verify(message, signature, options)
    assert not version.verify(message + b"x", signature, options)


@parametrize_vectors("ecdsa")
def test_ecdsa_verifies_the_vector(vector):
    kind = KEY_TYPES[vector["type"]]
    x, y, r, s = (int(vector[name], 16) for name in "xyrs")
    public = ec.EllipticCurvePublicNumbers(x, y, kind.curve).public_key()
    version = ECDSAVersion(versions.build_public_key_record(kind, encode_public_der(public)))
    message = bytes.fromhex(vector["message"])
    options = SignatureOptions(HASHES[vector["hash"]])
    assert version.verify(message, utils.encode_dss_signature(r, s), options)
    size = (kind.curve.key_size + 7) // 8
    concatenated = r.to_bytes(size, "big") + s.to_bytes(size, "big")
    assert version.verify(message, concatenated, SignatureOptions(options.hash, is_jws=True))
    digest = options.compute_digest(message)
    assert version.verify(digest, utils.encode_dss_signature(r, s), SignatureOptions(options.hash, prehashed=True))
    assert not version.verify(message + b"x", utils.encode_dss_signature(r, s), options)


@parametrize_vectors("ecdh")
def test_ecdh_matches_the_vector(vector):
    ours, theirs = (ec.derive_private_key(int(vector[name], 16), ec.SECP256R1()) for name in ("ours", "theirs"))
    version = ECDSAVersion(versions.build_private_key_record(KEY_TYPES["ecdsa-p256"], ours))
    assert version.compute_shared_secret(theirs.public_key()) == bytes.fromhex(vector["shared"])


@parametrize_vectors("rsa")
def test_rsa_signature_of_the_test_vector_verifies_unless_modified(vector):
    numbers = rsa.RSAPublicNumbers(int(vector["e"], 16), int(vector["n"], 16))
    version = RSAVersion(
        versions.build_public_key_record(KEY_TYPES["rsa-2048"], encode_public_der(numbers.public_key()))
    )
    message, signature = decode_hex_fields(vector, "message", "signature")
    options = SignatureOptions(HASHES["sha2-256"], scheme=vector["scheme"])
    assert version.verify(message, signature, options)
    assert not version.verify(message + b"x", signature, options)
    assert not version.verify(message, signature[:-1] + bytes([signature[-1] ^ 1]), options)


def test_rsa_oaep_decrypts_the_vectors():
    vector = VECTORS["oaep"]
    p, q, e = (int(vector[name], 16) for name in "pqe")
    d = pow(e, -1, (p - 1) * (q - 1))
    numbers = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), rsa.RSAPublicNumbers(e, p * q))
    version = RSAVersion(versions.build_private_key_record(KEY_TYPES["rsa-2048"], numbers.private_key()))
    for test in vector["tests"]:
        plaintext, ciphertext = decode_hex_fields(test, "plaintext", "ciphertext")
        assert version.decrypt(KEY, ciphertext, b"", b"") == plaintext


@parametrize_vectors("keywrap")
def test_key_wrapping_matches_the_vector(vector):
    wrapping, secret, wrapped = decode_hex_fields(vector, "wrapping", "secret", "wrapped")
    assert keywrap.aes_key_wrap_with_padding(wrapping, secret) == wrapped
    assert keywrap.aes_key_unwrap_with_padding(wrapping, wrapped) == secret


def test_each_hash_name_maps_to_its_algorithm():
    """Compares the first bytes of the digests of "abc" in FIPS 180-4 and FIPS 202."""
    prefixes = {
        "sha1": "a9993e36",
        "sha2-224": "23097d22",
        "sha2-256": "ba7816bf",
        "sha2-384": "cb00753f",
        "sha2-512": "ddaf35a1",
        "sha3-224": "e642824c",
        "sha3-256": "3a985da7",
        "sha3-384": "ec01498288516fc9",
        "sha3-512": "b751850b",
    }
    assert prefixes.keys() == HASHES.keys()
    for name, prefix in prefixes.items():
        assert SignatureOptions(HASHES[name]).compute_digest(b"abc").hex().startswith(prefix)
        assert isinstance(HASHES[name], hashes.HashAlgorithm)
