"""Validation of share counts and thresholds, and parsing of shares that operators enter."""

import base64
import contextlib
import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.seal.errors import ShareConfigInvalid, ShareInvalid
from strongroom_storage.seal.shares import (
    ShareConfig,
    check_share_length,
    check_share_length_bounds,
    combine_shares,
    decode_share,
    split_key,
)


def read_share(encoded: str) -> bytes:
    """Decode a share and check its length, as every ceremony does."""
    share = decode_share(encoded)
    check_share_length_bounds(share)
    return share


VECTORS = json.loads(Path(__file__, "../../../vectors/shamir.json").resolve().read_text())["cases"]


@pytest.mark.parametrize(
    ("shares", "threshold", "message"),
    [
        (0, 0, "shares must be at least one"),
        (-1, 2, "shares must be at least one"),
        (5, 0, "threshold must be at least one"),
        (5, 1, "threshold must be greater than one for multiple shares"),
        (256, 2, "shares must be less than 256"),
        (1, 2, "threshold cannot be larger than shares"),
        (3, 300, "threshold must be less than 256"),
    ],
)
def test_invalid_share_count_or_threshold_is_rejected_with_vaults_message(shares, threshold, message):
    with pytest.raises(ShareConfigInvalid, match=f"^{message}$"):
        ShareConfig(shares, threshold).check()


@pytest.mark.integration
@given(st.integers(1, 255), st.integers(1, 255))
def test_threshold_must_not_exceed_the_share_count_and_may_be_one_only_for_a_single_share(shares, threshold):
    is_valid = threshold <= shares and (threshold > 1 or shares == 1)
    if is_valid:
        ShareConfig(shares, threshold).check()
    else:
        with pytest.raises(ShareConfigInvalid):
            ShareConfig(shares, threshold).check()


def test_single_share_is_the_key_itself():
    assert split_key(b"k" * 32, ShareConfig(1, 1), random_bytes) == [b"k" * 32]
    assert combine_shares([b"k" * 32], 1) == b"k" * 32


@pytest.mark.parametrize("case", VECTORS, ids=lambda case: str(case["shares"]))
def test_keys_recorded_from_a_real_server_are_decoded_and_combined(case):
    shares = [read_share(text) for text in case["keys_base64"]]
    assert shares == [read_share(text) for text in case["keys"]]
    assert combine_shares(shares[: case["threshold"]], case["threshold"]).hex() == case["key"]


@pytest.mark.integration
@given(st.binary(min_size=16, max_size=33))
def test_hex_and_base64_shares_are_accepted(share):
    assert read_share(share.hex()) == share
    assert read_share(share.hex().upper()) == share
    assert read_share(base64.b64encode(share).decode()) == share


def test_ambiguous_share_is_decoded_as_hex_only_if_the_length_is_valid():
    text = "abcdef0123456789" * 2 + "abcdef012345"  # 44 characters: 22 bytes as hexadecimal
    assert read_share(text) == bytes.fromhex(text)
    long_text = "abcdef0123456789" * 5 + "abcdef01"  # 88 characters: 44 bytes as hexadecimal, 66 as base64
    with pytest.raises(ShareInvalid, match="longer than maximum 33 bytes"):
        read_share(long_text)


@pytest.mark.parametrize(
    ("encoded", "message"),
    [
        ("zz", "must be a valid hex or base64 string"),
        ("00", "must be a valid hex or base64 string"),
        ("00" * 15, "must be a valid hex or base64 string"),
        ("é" * 32, "must be a valid hex or base64 string"),
        ("\ud800" * 32, "must be a valid hex or base64 string"),
        ("00 " * 32, "must be a valid hex or base64 string"),
        ("_" * 44, "must be a valid hex or base64 string"),
        ("A" * 43, "must be a valid hex or base64 string"),
        ("AAAA", "shorter than minimum 16 bytes"),
        ("00" * 34, "longer than maximum 33 bytes"),
        ("00" * 10_000_000, "longer than maximum 33 bytes"),
    ],
)
def test_malformed_share_is_rejected(encoded, message):
    with pytest.raises(ShareInvalid, match=message):
        read_share(encoded)


@pytest.mark.integration
@given(st.text(max_size=80))
def test_arbitrary_text_decodes_or_raises_share_invalid(encoded):
    with contextlib.suppress(ShareInvalid):
        assert 16 <= len(read_share(encoded)) <= 33


@pytest.mark.parametrize(("threshold", "length"), [(1, 32), (2, 33)])
def test_share_must_have_the_exact_length_for_its_threshold(threshold, length):
    check_share_length(bytes(length), threshold)
    for wrong_length in (length - 1, length + 1):
        with pytest.raises(ShareInvalid):
            check_share_length(bytes(wrong_length), threshold)
