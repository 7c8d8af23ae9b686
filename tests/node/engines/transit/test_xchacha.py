"""XChaCha20-Poly1305; its vectors are in test_vectors.py."""

import pytest
from cryptography.exceptions import InvalidTag
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.engines.transit.xchacha import XChaCha20Poly1305

KEY = bytes(range(32))
NONCE = bytes(range(24))


@pytest.mark.integration
@given(st.binary(max_size=300), st.binary(max_size=50), st.binary(min_size=24, max_size=24))
def test_encrypt_and_decrypt_round_trip(data, associated, nonce):
    cipher = XChaCha20Poly1305(KEY)
    sealed = cipher.encrypt(nonce, data, associated)
    assert len(sealed) == len(data) + 16
    assert cipher.decrypt(nonce, sealed, associated) == data


@pytest.mark.parametrize("at", range(24))
def test_changing_any_nonce_byte_fails_decryption(at):
    cipher = XChaCha20Poly1305(KEY)
    sealed = cipher.encrypt(NONCE, b"data", b"")
    changed = NONCE[:at] + bytes([NONCE[at] ^ 1]) + NONCE[at + 1 :]
    with pytest.raises(InvalidTag):
        cipher.decrypt(changed, sealed, b"")


@pytest.mark.parametrize("size", [0, 15, 16])
def test_truncated_ciphertext_fails_like_a_wrong_tag(size):
    with pytest.raises(InvalidTag):
        XChaCha20Poly1305(KEY).decrypt(NONCE, bytes(size), None)


def test_sizes_are_validated_and_repr_omits_the_key():
    with pytest.raises(ValueError, match="32 bytes"):
        XChaCha20Poly1305(bytes(16))
    for nonce in (bytes(12), bytes(23), bytes(25)):
        with pytest.raises(ValueError, match="24 bytes"):
            XChaCha20Poly1305(KEY).encrypt(nonce, b"", b"")
    assert KEY.hex() not in repr(XChaCha20Poly1305(KEY))
