"""An envelope with a wrapped data key decrypts only with that key."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.seal.errors import SealConfigInvalid, UnwrapFailed
from strongroom_storage.seal.wrapped import (
    WRAPPED_KEY_BYTES_MAX,
    WrappedKey,
    decrypt_envelope,
    encrypt_envelope,
    read_wrapped_key,
)

pytestmark = pytest.mark.integration

KEY = bytes(range(32))


@given(st.binary(max_size=64), st.text(max_size=40), st.binary(max_size=200))
def test_envelope_round_trips_with_its_wrapped_key(plaintext, key_id, ciphertext):
    wrapped = WrappedKey(key_id, ciphertext)
    envelope = encrypt_envelope(KEY, wrapped, plaintext)
    assert read_wrapped_key(envelope) == wrapped
    assert decrypt_envelope(KEY, envelope) == plaintext


@given(st.data())
def test_every_flipped_bit_is_detected(data):
    envelope = bytearray(encrypt_envelope(KEY, WrappedKey("k1", b"wrapped"), b"root key"))
    position = data.draw(st.integers(0, len(envelope) * 8 - 1))
    envelope[position // 8] ^= 1 << position % 8
    with pytest.raises(UnwrapFailed):
        decrypt_envelope(KEY, bytes(envelope))


@given(st.binary(max_size=80))
def test_arbitrary_bytes_raise_unwrap_failed(junk):
    for blob in (junk, b"SRK\x02" + junk, b"SRK\x02\x01k\x00\x02" + junk):
        with pytest.raises(UnwrapFailed):
            decrypt_envelope(KEY, blob)


@pytest.mark.parametrize("key", [b"", bytes(31), bytes(32), bytes(33)])
def test_envelope_does_not_decrypt_with_another_key(key):
    with pytest.raises(UnwrapFailed):
        decrypt_envelope(key, encrypt_envelope(KEY, WrappedKey("k1", b"wrapped"), b"root key"))


@pytest.mark.parametrize("wrapped", [WrappedKey("x" * 256, b""), WrappedKey("k", bytes(WRAPPED_KEY_BYTES_MAX + 1))])
def test_overlong_key_id_or_wrapped_key_is_rejected(wrapped):
    with pytest.raises(SealConfigInvalid):
        encrypt_envelope(KEY, wrapped, b"")
