"""Every primitive gives what its specification says (tests/vectors/transit.json)."""

import json
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import hashes, keywrap
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa, utils

from strongroom_node.engines.transit import versions
from strongroom_node.engines.transit.asymmetric import ECDSAVersion, Ed25519Version, RSAVersion, public_der
from strongroom_node.engines.transit.derivation import derive, mac_sha256
from strongroom_node.engines.transit.key_types import KINDS
from strongroom_node.engines.transit.material import CipherVersion, KeyVersion, Stored
from strongroom_node.engines.transit.record import HKDF, Key
from strongroom_node.engines.transit.signature_options import HASHES, Signing
from strongroom_node.engines.transit.xchacha import hchacha20

VECTORS = json.loads((Path(__file__).parents[3] / "vectors" / "transit.json").read_text())
KEY = Key(id="", type="aes256-gcm96", created=(0,))


def of(group):
    return pytest.mark.parametrize("vector", VECTORS[group], ids=lambda vector: vector["source"])


def raw(vector, *names):
    return [bytes.fromhex(vector[name]) for name in names]


@of("aead")
def test_aead(vector):
    secret, nonce, associated, plaintext, body, tag = raw(
        vector, "key", "nonce", "associated", "plaintext", "ciphertext", "tag"
    )
    kind = KINDS[vector["type"]]
    assert len(nonce) == kind.nonce_bytes
    assert kind.cipher(secret).encrypt(nonce, plaintext, associated) == body + tag
    version = CipherVersion(Stored(type=kind.name, secret=secret))
    assert version.open(KEY, nonce + body + tag, b"", associated) == plaintext


@of("hchacha20")
def test_hchacha20(vector):
    key, nonce, subkey = raw(vector, "key", "nonce", "subkey")
    assert hchacha20(key, nonce) == subkey


@of("hkdf")
def test_hkdf(vector):
    secret, context, output = raw(vector, "secret", "context", "output")
    assert derive(HKDF, secret, context, len(output)) == output


@of("hmac")
def test_hmac(vector):
    key, data, mac = raw(vector, "key", "data", "mac")
    assert KeyVersion(Stored(type="hmac", mac=key)).mac(vector["hash"], data) == mac
    if vector["hash"] == "sha2-256":
        assert mac_sha256(key, data) == mac


@of("ed25519")
def test_ed25519(vector):
    secret, public, message, signature = raw(vector, "secret", "public", "message", "signature")
    stored = versions.of_ed25519(ed25519.Ed25519PrivateKey.from_private_bytes(secret))
    assert stored.secret == secret + public
    version = Ed25519Version(stored)
    how = Signing(HASHES["sha2-256"])
    assert version.sign(message, how) == signature
    assert version.verify(message, signature, how)
    assert not version.verify(message + b"x", signature, how)


@of("ecdsa")
def test_ecdsa(vector):
    kind = KINDS[vector["type"]]
    x, y, r, s = (int(vector[name], 16) for name in "xyrs")
    public = ec.EllipticCurvePublicNumbers(x, y, kind.curve).public_key()
    version = ECDSAVersion(versions.of_public(kind, public_der(public)))
    message = bytes.fromhex(vector["message"])
    how = Signing(HASHES[vector["hash"]])
    assert version.verify(message, utils.encode_dss_signature(r, s), how)
    size = (kind.curve.key_size + 7) // 8
    in_a_row = r.to_bytes(size, "big") + s.to_bytes(size, "big")
    assert version.verify(message, in_a_row, Signing(how.hash, is_jws=True))
    digest = how.digest(message)
    assert version.verify(digest, utils.encode_dss_signature(r, s), Signing(how.hash, prehashed=True))
    assert not version.verify(message + b"x", utils.encode_dss_signature(r, s), how)


@of("ecdh")
def test_ecdh(vector):
    ours, theirs = (ec.derive_private_key(int(vector[name], 16), ec.SECP256R1()) for name in ("ours", "theirs"))
    version = ECDSAVersion(versions.of_private(KINDS["ecdsa-p256"], ours))
    assert version.agree(theirs.public_key()) == bytes.fromhex(vector["shared"])


@of("rsa")
def test_rsa_signatures(vector):
    numbers = rsa.RSAPublicNumbers(int(vector["e"], 16), int(vector["n"], 16))
    version = RSAVersion(versions.of_public(KINDS["rsa-2048"], public_der(numbers.public_key())))
    message, signature = raw(vector, "message", "signature")
    how = Signing(HASHES["sha2-256"], scheme=vector["scheme"])
    assert version.verify(message, signature, how)
    assert not version.verify(message + b"x", signature, how)
    assert not version.verify(message, signature[:-1] + bytes([signature[-1] ^ 1]), how)


def test_rsa_oaep():
    vector = VECTORS["oaep"]
    p, q, e = (int(vector[name], 16) for name in "pqe")
    d = pow(e, -1, (p - 1) * (q - 1))
    numbers = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), rsa.RSAPublicNumbers(e, p * q))
    version = RSAVersion(versions.of_private(KINDS["rsa-2048"], numbers.private_key()))
    for test in vector["tests"]:
        plaintext, ciphertext = raw(test, "plaintext", "ciphertext")
        assert version.open(KEY, ciphertext, b"", b"") == plaintext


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
        assert Signing(HASHES[name]).digest(b"abc").hex().startswith(start)
        assert isinstance(HASHES[name], hashes.HashAlgorithm)
