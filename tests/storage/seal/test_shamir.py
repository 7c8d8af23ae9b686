"""Shamir's secret sharing: field arithmetic, the share format and the threshold."""

import itertools
import json
from pathlib import Path

import pyshamir
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.seal import shamir
from strongroom_storage.seal.errors import ShareConfigInvalid, ShareInvalid

VECTORS = json.loads(Path(__file__, "../../../vectors/shamir.json").resolve().read_text())["cases"]


def multiply_naively(left, right):
    """Multiply the polynomials by the schoolbook method, then reduce modulo 0x11b."""
    product = 0
    for bit in range(8):
        if right >> bit & 1:
            product ^= left << bit
    for bit in range(15, 7, -1):
        if product >> bit & 1:
            product ^= 0x11B << (bit - 8)
    return product


@pytest.mark.integration
def test_multiplication_matches_the_schoolbook_method():
    assert all(
        shamir.multiply(left, right) == multiply_naively(left, right)
        for left, right in itertools.product(range(0, 256, 3), range(256))
    )


def test_every_nonzero_gf256_element_has_a_multiplicative_inverse():
    assert shamir.invert(0) == 0
    assert all(shamir.multiply(element, shamir.invert(element)) == 1 for element in range(1, 256))


@pytest.mark.integration
@given(st.data())
@settings(max_examples=60)
def test_secret_is_recovered_with_the_threshold_of_shares_but_not_fewer(data):
    share_count = data.draw(st.integers(2, 12))
    threshold = data.draw(st.integers(2, share_count))
    secret = data.draw(st.binary(min_size=16, max_size=40))
    shares = shamir.split(secret, share_count, threshold, random_bytes)
    assert {len(share) for share in shares} == {len(secret) + 1}
    chosen = data.draw(st.permutations(shares))
    assert shamir.combine(chosen[:threshold]) == secret
    assert shamir.combine(chosen) == secret
    if threshold > 2:
        assert shamir.combine(chosen[: threshold - 1]) != secret


@pytest.mark.integration
@given(st.binary(min_size=1, max_size=40), st.integers(2, 8), st.integers(0, 4))
@settings(max_examples=30)
def test_shares_interoperate_with_pyshamir(secret, threshold, spare):
    our_shares = shamir.split(secret, threshold + spare, threshold, random_bytes)
    assert pyshamir.combine([bytearray(share) for share in our_shares[:threshold]]) == secret
    pyshamir_shares = [bytes(part) for part in pyshamir.split(secret, threshold + spare, threshold)]
    assert shamir.combine(pyshamir_shares[spare:]) == secret


@pytest.mark.parametrize("case", [case for case in VECTORS if case["shares"] > 1], ids=lambda case: str(case["shares"]))
def test_shares_recorded_from_a_real_server_reconstruct_the_key(case):
    shares = [bytes.fromhex(share) for share in case["keys"]]
    key = bytes.fromhex(case["key"])
    for subset in itertools.islice(itertools.combinations(shares, case["threshold"]), 12):
        assert shamir.combine(subset) == key
    assert shamir.combine([bytes.fromhex(share) for share in case["refused"]]) != key


def test_one_share_fewer_than_the_threshold_reveals_nothing_about_the_secret():
    """With a one-byte secret and one share missing, each of the 256 secrets has exactly one polynomial."""
    share = shamir.split(b"\x2a", 3, 2, random_bytes)[0]
    other_x = 1 if share[-1] != 1 else 2
    assert len({shamir.combine([share, bytes((value, other_x))]) for value in range(256)}) == 256


def test_coordinates_are_distinct_and_never_zero():
    shares = shamir.split(b"key", 255, 2, random_bytes)
    assert {share[-1] for share in shares} == set(range(1, 256))


def test_split_terminates_with_a_constant_entropy_source():
    shares = shamir.split(b"key", 5, 2, bytes)
    assert len({share[-1] for share in shares}) == 5


@pytest.mark.parametrize(
    ("secret", "shares", "threshold"),
    [(b"", 3, 2), (b"x", 256, 2), (b"x", 3, 1), (b"x", 3, 0), (b"x", 2, 3), (b"x", 1, 1), (b"x", -1, -1)],
)
def test_invalid_split_parameters_are_rejected(secret, shares, threshold):
    with pytest.raises(ShareConfigInvalid):
        shamir.split(secret, shares, threshold, random_bytes)


@pytest.mark.parametrize(
    ("shares", "message"),
    [
        ([], "less than two parts"),
        ([b"ab"], "less than two parts"),
        ([b"a", b"b"], "at least two bytes"),
        ([b"", b""], "at least two bytes"),
        ([b"ab", b"abc"], "same length"),
        ([b"a\x01", b"b\x01"], "duplicate part"),
        ([b"a\x01", b"a\x01"], "duplicate part"),
        ([b"a\x01", b"b\x00"], "zero coordinate"),
    ],
)
def test_inconsistent_shares_are_rejected(shares, message):
    with pytest.raises(ShareInvalid, match=message):
        shamir.combine(shares)


def test_forged_share_at_coordinate_zero_is_rejected():
    """The secret is the value at x = 0, so a share with that coordinate would replace the key with its own bytes."""
    valid_shares = shamir.split(bytes(32), 5, 3, random_bytes)[:2]
    with pytest.raises(ShareInvalid):
        shamir.combine([*valid_shares, b"\xff" * 32 + b"\x00"])
