"""Keys that sign tokens."""

import time
from collections.abc import Callable

import pytest
from cryptography.hazmat.primitives.serialization import load_der_private_key

from strongroom_node.engines.identity.oidc import jws


@pytest.mark.parametrize("algorithm", jws.ALGORITHMS)
def test_a_new_key_signs_what_its_public_half_verifies(algorithm: str) -> None:
    made = jws.generate_key_pair(algorithm)
    assert not {"d", "p", "q"} & made.public.keys()
    text = jws.sign(jws.load_private_key(made), made.public, {"sub": "x"})
    assert jws.verify(made.public, text) == {"sub": "x"}
    assert jws.read_key_id(text) == made.public["kid"]


@pytest.mark.integration
def test_no_thread_waits_while_a_key_is_loaded() -> None:
    """The library would test the primes, and lets nothing else run meanwhile: an active node lost its office by that."""
    made = jws.generate_key_pair("RS256")

    def cost(work: Callable[[], object]) -> float:
        began = time.thread_time()
        work()
        return time.thread_time() - began

    tested = min(cost(lambda: load_der_private_key(made.private, None)) for _ in range(3))
    assert min(cost(lambda: jws.load_private_key(made)) for _ in range(3)) < tested / 4
