"""A frame decrypts only if it is unmodified and stored at its original path."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.crypto import frame
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.errors import FrameInvalid

KEY = AEAD(bytes(range(32)))


@given(st.binary(max_size=200), st.binary(max_size=60), st.integers(0, 2**32 - 1), st.integers(0, 9))
def test_frame_round_trips(plaintext: bytes, path: bytes, term: int, offset: int) -> None:
    record = bytes(offset) + frame.seal_frame(KEY, term, path, plaintext)
    assert len(record) == offset + len(plaintext) + frame.OVERHEAD_BYTES
    assert frame.read_frame_term(record, offset) == term
    assert frame.open_frame(KEY, path, record, offset) == plaintext


def is_accepted(sealed: bytes, path: bytes) -> bool:
    """Return whether the barrier would accept the frame, given a keyring with only term 7."""
    try:
        return frame.read_frame_term(sealed) == 7 and frame.open_frame(KEY, path, sealed) is not None
    except FrameInvalid:
        return False


def test_every_flipped_bit_is_rejected() -> None:
    sealed = frame.seal_frame(KEY, 7, b"secret/a", b"value")
    assert is_accepted(sealed, b"secret/a")
    for bit in range(len(sealed) * 8):
        changed = bytearray(sealed)
        changed[bit // 8] ^= 1 << bit % 8
        assert not is_accepted(bytes(changed), b"secret/a"), bit


def test_every_truncation_and_extension_is_rejected() -> None:
    sealed = frame.seal_frame(KEY, 7, b"p", b"value")
    assert not any(is_accepted(sealed[:size], b"p") for size in range(len(sealed)))
    assert not is_accepted(sealed + b"\0", b"p")


@given(st.binary(max_size=20), st.binary(max_size=20))
def test_frame_is_rejected_at_another_path(path: bytes, other: bytes) -> None:
    assert is_accepted(frame.seal_frame(KEY, 7, path, b"v"), other) == (path == other)


def test_frame_does_not_decrypt_with_another_key() -> None:
    with pytest.raises(FrameInvalid):
        frame.open_frame(AEAD(bytes(32)), b"p", frame.seal_frame(KEY, 1, b"p", b"v"))
