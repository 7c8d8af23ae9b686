"""Ed25519 has the results of OpenSSL alone, although libsodium handles short inputs."""

import hashlib
import itertools

import pytest
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from msgspec.structs import replace
from nacl.bindings import crypto_core_ed25519_add as add_points
from nacl.bindings import crypto_scalarmult_ed25519_base_noclamp

from strongroom_node.engines.transit.crypto.asymmetric import (
    SODIUM_INPUT_BYTES_MAX,
    Ed25519Version,
    build_ed25519_record,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.encoding import encode_base64

PRIME = 2**255 - 19
ORDER = 2**252 + 27742317777372353535851937790883648493
SIGN_BIT = 2**255
KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))


def encode(number):
    return number.to_bytes(32, "little")


POINT_OF_ORDER_8 = bytes.fromhex("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05")
SMALL_ORDER = list(itertools.accumulate([POINT_OF_ORDER_8] * 8, add_points))
NON_CANONICAL = [encode(y) for y in (PRIME, PRIME + 1, SIGN_BIT + 1, SIGN_BIT + PRIME - 1, SIGN_BIT + PRIME + 1)]
MIXED_ORDER = [add_points(crypto_scalarmult_ed25519_base_noclamp(encode(5)), point) for point in SMALL_ORDER]
POINTS = dict.fromkeys(SMALL_ORDER + NON_CANONICAL, 0) | dict.fromkeys(MIXED_ORDER, 5)
"""Each point with the scalar of its component of prime order. The last one is an ordinary point."""


def is_valid_for_openssl(public_key, message, signature):
    try:
        public_key.verify(signature, message)
    except InvalidSignature:
        return False
    return True


def craft_signatures(public_point):
    """Yield messages with signatures that satisfy the cofactored equation, which OpenSSL does not use."""
    for (point, nonce), message in itertools.product(POINTS.items(), (b"a", b"b")):
        challenge = int.from_bytes(hashlib.sha512(point + public_point + message).digest(), "little")
        scalar = (nonce + challenge * POINTS[public_point]) % ORDER
        yield message, point + encode(scalar)
        yield message, point + encode(scalar + ORDER)


@pytest.mark.parametrize("points", [SMALL_ORDER, NON_CANONICAL, MIXED_ORDER], ids=["small", "non-canonical", "mixed"])
async def test_imported_public_key_accepts_exactly_the_signatures_that_openssl_accepts(transit, points):
    outcomes = set()
    for point in points:
        public_key = Ed25519PublicKey.from_public_bytes(point)
        pem = public_key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
        await transit.post(f"keys/{point.hex()}/import", type="ed25519", public_key=pem)
        cases = list(craft_signatures(point))
        batch = [
            {"input": encode_base64(message), "signature": f"vault:v1:{encode_base64(signature)}"}
            for message, signature in cases
        ]
        response = await transit.post(f"verify/{point.hex()}", batch_input=batch)
        expected = [is_valid_for_openssl(public_key, *case) for case in cases]
        assert [result["valid"] for result in response["batch_results"]] == expected
        outcomes.update(expected)
    assert outcomes == {True, False}


@pytest.mark.parametrize("length", [0, 63, 64, 65])
def test_bytes_cannot_move_between_the_signature_and_the_input(length):
    signed = KEY.sign(b"message") + b"message"
    version = Ed25519Version(build_ed25519_record(KEY))
    assert version.verify(signed[length:], signed[:length], None) == (length == 64)


@pytest.mark.parametrize("length", [0, 1, SODIUM_INPUT_BYTES_MAX, SODIUM_INPUT_BYTES_MAX + 1])
def test_signature_equals_that_of_openssl_and_ignores_the_stored_public_half(length):
    record = build_ed25519_record(KEY)
    version = Ed25519Version(replace(record, secret=record.secret[:32] + MIXED_ORDER[-1]))
    assert version.sign(bytes(length), None) == KEY.sign(bytes(length))
    assert version.verify(bytes(length), KEY.sign(bytes(length)), None)


def test_public_key_cannot_sign():
    with pytest.raises(BadRequest, match="does not contain a private part"):
        Ed25519Version(replace(build_ed25519_record(KEY), secret=b"")).sign(b"", None)
