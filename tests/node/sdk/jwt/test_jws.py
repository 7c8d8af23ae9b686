"""JWS verification, including known attacks on it."""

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
CLAIMS = {"sub": "ann"}


def sign_token(key, algorithm, claims=CLAIMS, **header):
    return jws.serialize_compact({"alg": algorithm, **header}, json.dumps(claims), key, jws.JWSRegistry.algorithms)


def load_public(key):
    return load_pem_key(key.as_pem(private=False).decode())


@pytest.mark.filterwarnings("ignore:EdDSA is deprecated")  # the warning comes from the library's signing code
@pytest.mark.parametrize(("key", "algorithm"), [(RSA, "RS512"), (RSA, "PS256"), (EC, "ES256"), (ED, "EdDSA")])
def test_token_verifies_only_with_the_right_key_and_algorithm(key, algorithm):
    token = SignedToken(sign_token(key, algorithm))
    assert token.verify_claims([load_public(OTHER), load_public(key)], ALGORITHMS) == CLAIMS
    assert token.verify_claims([load_public(key)], ["RS256"]) is None
    assert token.verify_claims([load_public(OTHER)], ALGORITHMS) is None


@pytest.mark.filterwarnings("ignore:EdDSA is deprecated")
def test_eddsa_and_ed25519_are_equivalent_algorithm_names():
    """RFC 9864 adds the second name. A key may declare either one."""
    for algorithm, other in (("EdDSA", "Ed25519"), ("Ed25519", "EdDSA")):
        token = SignedToken(sign_token(ED, algorithm))
        named = parse_jwks({"keys": [{**ED.as_dict(private=False), "alg": other, "use": "sig"}]})
        assert token.verify_claims([load_public(ED)], [other]) == token.verify_claims(named, ALGORITHMS) == CLAIMS
        assert token.verify_claims([load_public(ED)], ["ES256"]) is None


def test_token_signed_with_the_public_key_as_hmac_secret_does_not_verify():
    """Algorithm confusion: the token is an HMAC keyed with the public key."""
    message = ".".join(encode_base64url(json.dumps(part).encode()) for part in ({"alg": "HS256"}, CLAIMS))
    for secret in (RSA.as_pem(private=False), RSA.as_der(private=False)):
        signature = hmac.digest(secret, message.encode(), "sha256")
        token = SignedToken(f"{message}.{encode_base64url(signature)}")
        assert token.verify_claims([load_public(RSA)], ALGORITHMS) is None
        assert token.verify_claims([load_public(RSA)], ["HS256"]) is None


@pytest.mark.parametrize("algorithm", ["none", "None", "NONE", "", None, ["ES256"], 5])
def test_unsigned_token_does_not_verify(algorithm):
    head, body = (encode_base64url(json.dumps(part).encode()) for part in ({"alg": algorithm}, CLAIMS))
    for signature in ("", "AA"):
        assert SignedToken(f"{head}.{body}.{signature}").verify_claims([load_public(EC)], ALGORITHMS) is None


def test_key_embedded_in_the_header_is_ignored():
    attacker_key = ECKey.generate_key("P-256")
    token = SignedToken(
        sign_token(attacker_key, "ES256", jwk=attacker_key.as_dict(private=False), jku="https://thief.test/jwks")
    )
    assert token.verify_claims([load_public(EC)], ALGORITHMS) is None


def test_unknown_critical_header_fails_verification():
    head = encode_base64url(b'{"alg":"ES256","crit":["new"],"new":1}')
    valid = sign_token(EC, "ES256").split(".")
    assert SignedToken(f"{head}.{valid[1]}.{valid[2]}").verify_claims([load_public(EC)], ALGORITHMS) is None


@pytest.mark.parametrize(
    "text", ["", "x", "a.b.c", "..", "e30.e30", "e30.e30.e30.e30.e30", "W10.e30.", "é.é.é", "\ud800", "x" * 200_000]
)
def test_malformed_token_is_rejected(text):
    with pytest.raises(BadRequest, match="error validating token"):
        SignedToken(text)


@pytest.mark.parametrize("payload", ["[]", "null", "x", "[" * 60_000])
def test_claims_must_be_a_json_object(payload):
    token = SignedToken(jws.serialize_compact({"alg": "ES256"}, payload, EC))
    with pytest.raises(BadRequest, match="not a JSON object"):
        token.verify_claims([load_public(EC)], ALGORITHMS)


def test_jwks_skips_unusable_keys_and_rejects_malformed_documents():
    unusable = [{"kty": "new"}, {}, 5, None, {"kty": "RSA", "n": "AQAB", "e": "AQAB"}, {"kty": "oct", "k": "c2VjcmV0"}]
    keys = parse_jwks({"keys": [*unusable, EC.as_dict(private=False), RSA.as_dict(private=False)]})
    assert [key.key_type for key in keys] == ["EC", "RSA"]
    assert SignedToken(sign_token(OTHER, "RS256", kid="one")).has_known_key_id(keys[1:])
    assert not SignedToken(sign_token(OTHER, "RS256", kid="two")).has_known_key_id(keys[1:])
    for document in ([], {}, {"keys": {}}, {"keys": [{}] * 101}, None):
        with pytest.raises(ValueError, match="not a JWKS"):
            parse_jwks(document)


def test_invalid_or_weak_public_key_is_rejected():
    weak = rsa.generate_private_key(65537, 1024).public_key()
    for text in ("", "not a key", weak.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()):
        with pytest.raises(ValueError):
            load_pem_key(text)


def test_token_is_not_verified_by_a_key_with_another_key_id():
    keys = [load_pem_key(EC.as_pem(private=False).decode(), "one")]
    assert SignedToken(sign_token(EC, "ES256", kid="one")).verify_claims(keys, ALGORITHMS) == CLAIMS
    assert SignedToken(sign_token(EC, "ES256", kid="two")).verify_claims(keys, ALGORITHMS) is None


def test_verification_fails_with_an_empty_list_of_keys_or_algorithms():
    token = SignedToken(sign_token(EC, "ES256"))
    assert token.verify_claims([], ALGORITHMS) is None
    assert token.verify_claims([load_public(EC)], []) is None
