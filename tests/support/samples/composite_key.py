"""An RSA key that only a primality test rejects. Code that loads it has therefore run none."""

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

CHERNICK_PARAMETER = (56 << 332) + 548_079
"""A k for which 6k + 1, 12k + 1 and 18k + 1 are prime. Their product is a Carmichael number of 1024 bits."""


def generate_composite_key() -> rsa.RSAPrivateKey:
    """Generate a key that signs correctly, although one of its factors is a Carmichael number."""
    e = 65537
    p = (6 * CHERNICK_PARAMETER + 1) * (12 * CHERNICK_PARAMETER + 1) * (18 * CHERNICK_PARAMETER + 1)
    q = rsa.generate_private_key(e, 2048).private_numbers().q
    d = pow(e, -1, (p - 1) * (q - 1))
    numbers = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), rsa.RSAPublicNumbers(e, p * q))
    with pytest.raises(ValueError, match="Invalid private key"):
        numbers.private_key()
    return numbers.private_key(unsafe_skip_rsa_key_validation=True)
