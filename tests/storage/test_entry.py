"""Validation and classification of storage keys."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.entry import KEY_BYTES_MAX, encode_key, is_bootstrap_key, read_record_index
from strongroom_storage.errors import InputRefused, KeyInvalid, KeyTooLong


@pytest.mark.parametrize("path", ["", "/", "a/", "a\x00b", "\x00applied", "..", "a/../b", "../a", "a/..", "\ud800"])
def test_invalid_key_is_rejected(path: str) -> None:
    with pytest.raises(KeyInvalid):
        encode_key(path)


@pytest.mark.parametrize("path", ["a", "a..b", "...", "a/.b", "a//b", "é" * 250, "a b", "\x01"])
def test_valid_key_is_encoded_as_utf8(path: str) -> None:
    assert encode_key(path) == path.encode()


def test_key_length_is_limited_in_bytes() -> None:
    encode_key("a" * KEY_BYTES_MAX)
    with pytest.raises(KeyTooLong):
        encode_key("é" * (KEY_BYTES_MAX // 2 + 1))
    with pytest.raises(KeyTooLong):
        encode_key("a" * 65536)


@pytest.mark.integration
@given(st.text())
def test_arbitrary_text_round_trips_or_is_rejected(path: str) -> None:
    try:
        key = encode_key(path)
    except InputRefused:
        return
    assert key.decode() == path


def test_bootstrap_keys_are_recognized_and_record_index_is_parsed() -> None:
    assert all(
        is_bootstrap_key(key) for key in (b"core/keyring", b"core/seal-config", b"core/recovery-key", b"core/hsm/x")
    )
    assert not any(
        is_bootstrap_key(key) for key in (b"core/mounts/x", b"core/config/x", b"logical/core/keyring", b"core/hsm")
    )
    assert read_record_index(b"\0" * 7 + b"\5rest") == 5
