"""An envelope decrypts only with its own key."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.seal.envelope import open_envelope, read_envelope_key_id, seal_envelope
from strongroom_storage.seal.errors import SealConfigInvalid, UnwrapFailed

KEY = bytes(range(32))


@pytest.mark.integration
@given(st.binary(max_size=64), st.text(max_size=40))
def test_envelope_round_trips_with_its_key_id(plaintext, key_id):
    envelope = seal_envelope(KEY, key_id, plaintext)
    assert read_envelope_key_id(envelope) == key_id
    assert open_envelope(KEY, envelope) == plaintext


@given(st.data())
def test_every_flipped_bit_is_detected(data):
    envelope = bytearray(seal_envelope(KEY, "k1", b"root key"))
    position = data.draw(st.integers(0, len(envelope) * 8 - 1))
    envelope[position // 8] ^= 1 << position % 8
    with pytest.raises(UnwrapFailed):
        open_envelope(KEY, bytes(envelope))


@given(st.binary(max_size=80))
def test_arbitrary_bytes_raise_unwrap_failed(junk):
    for blob in (junk, b"SRK\x01" + junk):
        with pytest.raises(UnwrapFailed):
            open_envelope(KEY, blob)


def test_envelope_does_not_decrypt_with_another_key():
    with pytest.raises(UnwrapFailed, match="message authentication failed"):
        open_envelope(bytes(32), seal_envelope(KEY, "k1", b"root key"))


def test_overlong_key_id_is_rejected():
    with pytest.raises(SealConfigInvalid):
        seal_envelope(KEY, "x" * 256, b"")
