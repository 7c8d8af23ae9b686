"""Every primitive gives what its specification says (tests/vectors/transit.json)."""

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
from strongroom_node.engines.transit.crypto.xchacha import hchacha20
from strongroom_node.engines.transit.key_types import KEY_TYPES
from strongroom_node.engines.transit.record import HKDF, TransitKey
from strongroom_node.engines.transit.signature_options import HASHES, SignatureOptions

VECTORS = json.loads((Path(__file__).parents[3] / "vectors" / "transit.json").read_text())
KEY = TransitKey(id="", type="aes256-gcm96", created=(0,))


def of(group):
    return pytest.mark.parametrize("vector", VECTORS[group], ids=lambda vector: vector["source"])


def raw(vector, *names):
    return [bytes.fromhex(vector[name]) for name in names]


@of("aead")
def test_aead(vector):
    secret, nonce, associated, plaintext, body, tag = raw(
        vector, "key", "nonce", "associated", "plaintext", "ciphertext", "tag"
    )
    kind = KEY_TYPES[vector["type"]]
    assert len(nonce) == kind.nonce_bytes
    assert kind.cipher(secret).encrypt(nonce, plaintext, associated) == body + tag
    version = CipherVersion(VersionRecord(type=kind.name, secret=secret))
    assert version.decrypt(KEY, nonce + body + tag, b"", associated) == plaintext


@of("hchacha20")
def test_hchacha20(vector):
    key, nonce, subkey = raw(vector, "key", "nonce", "subkey")
    assert hchacha20(key, nonce) == subkey


@of("hkdf")
def test_hkdf(vector):
    secret, context, output = raw(vector, "secret", "context", "output")
    assert derive_key_bytes(HKDF, secret, context, len(output)) == output


@of("hmac")
def test_hmac(vector):
    key, data, mac = raw(vector, "key", "data", "mac")
    assert KeyVersion(VersionRecord(type="hmac", mac=key)).compute_hmac(vector["hash"], data) == mac
    if vector["hash"] == "sha2-256":
        assert compute_hmac_sha256(key, data) == mac


@of("ed25519")
def test_ed25519(vector):
    secret, public, message, signature = raw(vector, "secret", "public", "message", "signature")
    stored = versions.build_record_from_ed25519(ed25519.Ed25519PrivateKey.from_private_bytes(secret))
    assert stored.secret == secret + public
    version = Ed25519Version(stored)
    how = SignatureOptions(HASHES["sha2-256"])
    assert version.sign(message, how) == signature
    assert version.verify(message, signature, how)
    assert not version.verify(message + b"x", signature, how)


@of("ecdsa")
def test_ecdsa(vector):
    kind = KEY_TYPES[vector["type"]]
    x, y, r, s = (int(vector[name], 16) for name in "xyrs")
    public = ec.EllipticCurvePublicNumbers(x, y, kind.curve).public_key()
    version = ECDSAVersion(versions.build_public_key_record(kind, encode_public_der(public)))
    message = bytes.fromhex(vector["message"])
    how = SignatureOptions(HASHES[vector["hash"]])
    assert version.verify(message, utils.encode_dss_signature(r, s), how)
    size = (kind.curve.key_size + 7) // 8
    in_a_row = r.to_bytes(size, "big") + s.to_bytes(size, "big")
    assert version.verify(message, in_a_row, SignatureOptions(how.hash, is_jws=True))
    digest = how.compute_digest(message)
    assert version.verify(digest, utils.encode_dss_signature(r, s), SignatureOptions(how.hash, prehashed=True))
    assert not version.verify(message + b"x", utils.encode_dss_signature(r, s), how)


@of("ecdh")
def test_ecdh(vector):
    ours, theirs = (ec.derive_private_key(int(vector[name], 16), ec.SECP256R1()) for name in ("ours", "theirs"))
    version = ECDSAVersion(versions.build_private_key_record(KEY_TYPES["ecdsa-p256"], ours))
    assert version.compute_shared_secret(theirs.public_key()) == bytes.fromhex(vector["shared"])


@of("rsa")
def test_rsa_signatures(vector):
    numbers = rsa.RSAPublicNumbers(int(vector["e"], 16), int(vector["n"], 16))
    version = RSAVersion(
        versions.build_public_key_record(KEY_TYPES["rsa-2048"], encode_public_der(numbers.public_key()))
    )
    message, signature = raw(vector, "message", "signature")
    how = SignatureOptions(HASHES["sha2-256"], scheme=vector["scheme"])
    assert version.verify(message, signature, how)
    assert not version.verify(message + b"x", signature, how)
    assert not version.verify(message, signature[:-1] + bytes([signature[-1] ^ 1]), how)


def test_rsa_oaep():
    vector = VECTORS["oaep"]
    p, q, e = (int(vector[name], 16) for name in "pqe")
    d = pow(e, -1, (p - 1) * (q - 1))
    numbers = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), rsa.RSAPublicNumbers(e, p * q))
    version = RSAVersion(versions.build_private_key_record(KEY_TYPES["rsa-2048"], numbers.private_key()))
    for test in vector["tests"]:
        plaintext, ciphertext = raw(test, "plaintext", "ciphertext")
        assert version.decrypt(KEY, ciphertext, b"", b"") == plaintext


@of("keywrap")
def test_key_wrapping(vector):
    wrapping, secret, wrapped = raw(vector, "wrapping", "secret", "wrapped")
    assert keywrap.aes_key_wrap_with_padding(wrapping, secret) == wrapped
    assert keywrap.aes_key_unwrap_with_padding(wrapping, wrapped) == secret


def test_every_hash_is_the_one_it_is_called():
    """SHA-2 and SHA-3 of "abc" (FIPS 180-4 and FIPS 202, example values), by their first bytes."""
    begins = {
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
    assert begins.keys() == HASHES.keys()
    for name, start in begins.items():
        assert SignatureOptions(HASHES[name]).compute_digest(b"abc").hex().startswith(start)
        assert isinstance(HASHES[name], hashes.HashAlgorithm)
