"""Shamir's secret sharing over GF(2^8), byte for byte in Vault's share format.

A share is the polynomial's values (one byte for each byte of the secret) and then its x coordinate.
The field is GF(2)[z] modulo z^8 + z^4 + z^3 + z + 1 (0x11b).

Each secret value is a *vector*: one integer with an 8-bit lane for each of its bytes. The only product
needed is vector times public scalar (an x coordinate, or a value derived only from x coordinates). It takes
the same shifts, masks and additions whatever the lanes hold: no table is indexed and no branch is taken on
a secret. The code is constant-time only as far as CPython's arithmetic on integers of equal length is.

Source: A. Shamir, "How to share a secret", 1979; FIPS 197 §4.2 for the field.
"""

from collections.abc import Callable, Sequence
from typing import Final

from strongroom_storage.seal.errors import ShareConfigInvalid, ShareInvalid

SHARES_MAX: Final = 255
"""The maximum number of shares: one for each nonzero x coordinate. The secret is at x = 0."""

SHARE_OVERHEAD_BYTES: Final = 1

_REDUCTION: Final = 0x1B
_SORT_KEY_BYTES: Final = 8


def _multiply_lanes(lanes: int, scalar: int, width: int) -> int:
    """Multiply every lane of `lanes` (`width` bytes) by the public `scalar`."""
    ones = int.from_bytes(b"\x01" * width)
    low_bits = ones * 0x7F
    product = 0
    for bit in range(8):
        product ^= lanes * (scalar >> bit & 1)
        carries = lanes >> 7 & ones
        lanes = (lanes & low_bits) << 1 ^ carries * _REDUCTION
    return product


def multiply(left: int, right: int) -> int:
    """Multiply two field elements, each from 0 to 255."""
    return _multiply_lanes(left, right, 1)


def invert(element: int) -> int:
    """Return the multiplicative inverse, element^254 by Fermat's little theorem. Zero maps to zero."""
    result = 1
    power = element
    for _ in range(7):
        power = multiply(power, power)
        result = multiply(result, power)
    return result


def _choose_coordinates(count: int, entropy: Callable[[int], bytes]) -> list[int]:
    """Choose distinct random x coordinates from 1..255 by shuffling, because retries could loop on bad entropy."""
    keys = entropy(SHARES_MAX * _SORT_KEY_BYTES)
    order = sorted(range(1, SHARES_MAX + 1), key=lambda x: keys[(x - 1) * _SORT_KEY_BYTES : x * _SORT_KEY_BYTES])
    return order[:count]


def _compute_weights(coordinates: Sequence[int]) -> list[int]:
    """Compute the Lagrange weights at zero: for each x, the product of other / (other - x). One inversion each."""
    full_product = 1
    for x in coordinates:
        full_product = multiply(full_product, x)
    weights = []
    for x in coordinates:
        denominator = x  # cancels x itself from the product of all coordinates
        for other in coordinates:
            if other != x:
                denominator = multiply(denominator, other ^ x)
        weights.append(multiply(full_product, invert(denominator)))
    return weights


def split(secret: bytes, shares: int, threshold: int, entropy: Callable[[int], bytes]) -> list[bytes]:
    """Split `secret` so that any `threshold` of the `shares` reconstruct it and fewer reveal nothing.

    `entropy(n)` returns n random bytes. Every share is one byte longer than the secret. Raises ShareConfigInvalid.
    """
    if not secret:
        raise ShareConfigInvalid("cannot split an empty secret")
    if shares > SHARES_MAX:
        raise ShareConfigInvalid("parts cannot exceed 255")
    if threshold < 2:  # a threshold of one would hand out the secret itself
        raise ShareConfigInvalid("threshold must be at least 2")
    if shares < threshold:
        raise ShareConfigInvalid("parts cannot be less than threshold")
    width = len(secret)
    coefficients = [int.from_bytes(entropy(width)) for _ in range(threshold - 1)]
    constant = int.from_bytes(secret)
    new_shares = []
    for x in _choose_coordinates(shares, entropy):
        value = 0
        for coefficient in coefficients:
            value = _multiply_lanes(value ^ coefficient, x, width)
        new_shares.append((value ^ constant).to_bytes(width) + bytes((x,)))
    return new_shares


def combine(shares: Sequence[bytes]) -> bytes:
    """Reconstruct the secret by Lagrange interpolation at zero.

    Too few shares, or shares of another secret, yield wrong bytes without an error: the caller must verify the result.
    Raises ShareInvalid for shares that cannot come from one split.
    """
    if len(shares) < 2:
        raise ShareInvalid("less than two parts cannot be used to reconstruct the secret")
    length = len(shares[0])
    if length <= SHARE_OVERHEAD_BYTES:
        raise ShareInvalid("parts must be at least two bytes")
    if any(len(share) != length for share in shares):
        raise ShareInvalid("all parts must be the same length")
    coordinates = [share[-1] for share in shares]
    if 0 in coordinates:  # a share at x = 0 would dictate the resulting secret
        raise ShareInvalid("part with a zero coordinate detected")
    if len(set(coordinates)) != len(coordinates):
        raise ShareInvalid("duplicate part detected")
    width = length - SHARE_OVERHEAD_BYTES
    secret = 0
    for share, weight in zip(shares, _compute_weights(coordinates), strict=True):
        secret ^= _multiply_lanes(int.from_bytes(share[:width]), weight, width)
    return secret.to_bytes(width)
