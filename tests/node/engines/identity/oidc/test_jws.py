"""JWS signing keys."""

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from msgspec.structs import replace
from support.samples.composite_key import generate_composite_key

from strongroom_node.engines.identity.oidc import jws


@pytest.mark.parametrize("algorithm", jws.ALGORITHMS)
def test_generated_key_signs_tokens_that_its_public_key_verifies(algorithm: str) -> None:
    key_pair = jws.generate_key_pair(algorithm)
    assert not {"d", "p", "q"} & key_pair.public.keys()
    token = jws.sign(jws.load_private_key(key_pair), key_pair.public, {"sub": "x"})
    assert jws.verify(key_pair.public, token) == {"sub": "x"}
    assert jws.read_key_id(token) == key_pair.public["kid"]


@pytest.mark.integration
def test_loading_an_rsa_key_skips_the_slow_prime_validation() -> None:
    """The library holds the GIL while it tests the primes, long enough for the active node to lose leadership."""
    key_pair = jws.generate_key_pair("RS256")
    composite = generate_composite_key().private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    assert jws.load_private_key(replace(key_pair, private=composite)).is_private
