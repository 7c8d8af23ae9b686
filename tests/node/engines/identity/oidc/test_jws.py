"""JWS signing keys."""

import time
from collections.abc import Callable

import pytest
from cryptography.hazmat.primitives.serialization import load_der_private_key

from strongroom_node.engines.identity.oidc import jws


@pytest.mark.parametrize("algorithm", jws.ALGORITHMS)
def test_generated_key_signs_tokens_that_its_public_key_verifies(algorithm: str) -> None:
    key_pair = jws.generate_key_pair(algorithm)
    assert not {"d", "p", "q"} & key_pair.public.keys()
    token = jws.sign(jws.load_private_key(key_pair), key_pair.public, {"sub": "x"})
    assert jws.verify(key_pair.public, token) == {"sub": "x"}
    assert jws.read_key_id(token) == key_pair.public["kid"]


@pytest.mark.integration
@pytest.mark.usefixtures("without_gc")
def test_loading_an_rsa_key_skips_the_slow_prime_validation() -> None:
    """The library holds the GIL while it tests the primes, long enough for the active node to lose leadership."""
    key_pair = jws.generate_key_pair("RS256")

    def measure_cpu_seconds(work: Callable[[], object]) -> float:
        start = time.thread_time()
        work()
        return time.thread_time() - start

    validating_seconds = min(
        measure_cpu_seconds(lambda: load_der_private_key(key_pair.private, None)) for _ in range(3)
    )
    assert min(measure_cpu_seconds(lambda: jws.load_private_key(key_pair)) for _ in range(3)) < validating_seconds / 4
