"""Signatures, and the ways around them."""

import hmac
import json

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from joserfc import jws
from joserfc.jwk import ECKey, OKPKey, RSAKey

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.jwt.jws import ALGORITHMS, SignedToken, load_pem_key, parse_jwks
from strongroom_node.sdk.parsing.encoding import encode_base64url

RSA, OTHER = RSAKey.generate_key(2048, {"kid": "one"}), RSAKey.generate_key(2048, {"kid": "one"})
EC, ED = ECKey.generate_key("P-256"), OKPKey.generate_key("Ed25519")
SAID = {"sub": "ann"}


def signed(key, algorithm, said=SAID, **header):
    return jws.serialize_compact({"alg": algorithm, **header}, json.dumps(said), key, jws.JWSRegistry.algorithms)


def public(key):
    return load_pem_key(key.as_pem(private=False).decode())


@pytest.mark.filterwarnings("ignore:EdDSA is deprecated")  # the signing half is the library's
@pytest.mark.parametrize(("key", "algorithm"), [(RSA, "RS512"), (RSA, "PS256"), (EC, "ES256"), (ED, "EdDSA")])
def test_the_right_key_opens_a_token(key, algorithm):
    token = SignedToken(signed(key, algorithm))
    assert token.verify_claims([public(OTHER), public(key)], ALGORITHMS) == SAID
    assert token.verify_claims([public(key)], ["RS256"]) is None
    assert token.verify_claims([public(OTHER)], ALGORITHMS) is None


@pytest.mark.filterwarnings("ignore:EdDSA is deprecated")
def test_ed25519_has_two_names():
    """RFC 9864. The key may have the other one."""
    for algorithm, other in (("EdDSA", "Ed25519"), ("Ed25519", "EdDSA")):
        token = SignedToken(signed(ED, algorithm))
        named = parse_jwks({"keys": [{**ED.as_dict(private=False), "alg": other, "use": "sig"}]})
        assert token.verify_claims([public(ED)], [other]) == token.verify_claims(named, ALGORITHMS) == SAID
        assert token.verify_claims([public(ED)], ["ES256"]) is None


def test_a_public_key_is_no_hmac_secret():
    """Algorithm confusion: the token is an HMAC made with what everybody knows."""
    message = ".".join(encode_base64url(json.dumps(part).encode()) for part in ({"alg": "HS256"}, SAID))
    for secret in (RSA.as_pem(private=False), RSA.as_der(private=False)):
        signature = hmac.digest(secret, message.encode(), "sha256")
        token = SignedToken(f"{message}.{encode_base64url(signature)}")
        assert token.verify_claims([public(RSA)], ALGORITHMS) is None
        assert token.verify_claims([public(RSA)], ["HS256"]) is None


@pytest.mark.parametrize("algorithm", ["none", "None", "NONE", "", None, ["ES256"], 5])
def test_what_is_not_signed_says_nothing(algorithm):
    head, body = (encode_base64url(json.dumps(part).encode()) for part in ({"alg": algorithm}, SAID))
    for signature in ("", "AA"):
        assert SignedToken(f"{head}.{body}.{signature}").verify_claims([public(EC)], ALGORITHMS) is None


def test_a_token_brings_no_key_along():
    thief = ECKey.generate_key("P-256")
    token = SignedToken(signed(thief, "ES256", jwk=thief.as_dict(private=False), jku="https://thief.test/jwks"))
    assert token.verify_claims([public(EC)], ALGORITHMS) is None


def test_what_must_be_understood_and_is_not():
    head = encode_base64url(b'{"alg":"ES256","crit":["new"],"new":1}')
    valid = signed(EC, "ES256").split(".")
    assert SignedToken(f"{head}.{valid[1]}.{valid[2]}").verify_claims([public(EC)], ALGORITHMS) is None


@pytest.mark.parametrize(
    "text", ["", "x", "a.b.c", "..", "e30.e30", "e30.e30.e30.e30.e30", "W10.e30.", "é.é.é", "\ud800", "x" * 200_000]
)
def test_what_is_no_token(text):
    with pytest.raises(BadRequest, match="error validating token"):
        SignedToken(text)


@pytest.mark.parametrize("payload", ["[]", "null", "x", "[" * 60_000])
def test_claims_are_an_object(payload):
    token = SignedToken(jws.serialize_compact({"alg": "ES256"}, payload, EC))
    with pytest.raises(BadRequest, match="not a JSON object"):
        token.verify_claims([public(EC)], ALGORITHMS)


def test_a_set_of_keys():
    strange = [{"kty": "new"}, {}, 5, None, {"kty": "RSA", "n": "AQAB", "e": "AQAB"}, {"kty": "oct", "k": "c2VjcmV0"}]
    known = parse_jwks({"keys": [*strange, EC.as_dict(private=False), RSA.as_dict(private=False)]})
    assert [key.key_type for key in known] == ["EC", "RSA"]
    assert SignedToken(signed(OTHER, "RS256", kid="one")).has_known_key_id(known[1:])
    assert not SignedToken(signed(OTHER, "RS256", kid="two")).has_known_key_id(known[1:])
    for document in ([], {}, {"keys": {}}, {"keys": [{}] * 101}, None):
        with pytest.raises(ValueError, match="not a JWKS"):
            parse_jwks(document)


def test_what_is_no_public_key():
    weak = rsa.generate_private_key(65537, 1024).public_key()
    for text in ("", "not a key", weak.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()):
        with pytest.raises(ValueError):
            load_pem_key(text)
