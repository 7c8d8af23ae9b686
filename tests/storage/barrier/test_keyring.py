"""The keyring: key terms, encryption counts, rotation settings, and encryption with the root key."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage import codec
from strongroom_storage.barrier.keyring import OPERATIONS_MAX_DEFAULT, Keyring, RotationConfig
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.errors import FrameInvalid, StoreCorrupt

ROOT = bytes(range(32))
NOW = 1_700_000_000.0
DAY = 24 * 3600


def test_keyring_round_trips() -> None:
    keyring = Keyring.create(b"a" * 32, NOW).with_new_term(b"b" * 32, NOW + 5).with_counts({1: 10, 2: 3})
    keyring = replace(keyring, rotation=RotationConfig(1_000_000, 2 * DAY, is_enabled=False))
    decrypted = Keyring.decrypt(ROOT, b"core/keyring", keyring.encrypt(ROOT, b"core/keyring"))
    assert decrypted == keyring
    assert decrypted.active.term == 2


def test_keyring_decryption_rejects_tampering_wrong_key_and_wrong_path() -> None:
    sealed = Keyring.create(b"a" * 32, NOW).encrypt(ROOT, b"p")
    for offset in range(len(sealed)):
        changed = bytearray(sealed)
        changed[offset] ^= 0x10
        with pytest.raises((FrameInvalid, StoreCorrupt)):
            Keyring.decrypt(ROOT, b"p", bytes(changed))
    with pytest.raises(FrameInvalid):
        Keyring.decrypt(bytes(32), b"p", sealed)
    with pytest.raises(FrameInvalid):
        Keyring.decrypt(ROOT, b"q", sealed)


@pytest.mark.parametrize(
    "content",
    [
        {},
        [],
        {"terms": [], "rotation": [1, 0, True]},
        {"terms": [[1, b"short", 0, 0]], "rotation": [1, 0, True]},
        {"terms": [[1, b"a" * 32, 0, 0]], "rotation": []},
        {"terms": [[1, 5, 0, 0]], "rotation": [1, 0, True]},
    ],
)
def test_malformed_keyring_is_reported_as_corrupt(content: object) -> None:
    with pytest.raises(StoreCorrupt):
        Keyring.decrypt(ROOT, b"p", b"\x01" + AEAD(ROOT).seal(codec.pack(content), b"p"))


@pytest.mark.integration
@given(st.integers(0, 2**33), st.floats(0, 1e6), st.sampled_from([0, DAY, 5 * DAY]), st.booleans())
def test_rotation_is_due_by_encryption_count_or_age(
    encryptions: int, age: float, interval: int, is_enabled: bool
) -> None:
    keyring = replace(
        Keyring.create(bytes(32), NOW), rotation=RotationConfig(interval_seconds=interval, is_enabled=is_enabled)
    )
    by_use = encryptions >= OPERATIONS_MAX_DEFAULT
    by_age = interval > 0 and NOW + age >= NOW + interval
    assert keyring.is_rotation_due(encryptions, NOW + age) == (is_enabled and (by_use or by_age))


def test_encryption_counts_never_decrease() -> None:
    keyring = Keyring.create(bytes(32), NOW).with_counts({1: 9})
    assert keyring.with_counts({1: 4}).active.encryptions == 9
    assert keyring.with_counts({}).active.encryptions == 9


@pytest.mark.parametrize(
    "rotation",
    [RotationConfig(999_999), RotationConfig(OPERATIONS_MAX_DEFAULT + 1), RotationConfig(interval_seconds=DAY - 1)],
)
def test_invalid_rotation_config_is_rejected(rotation: RotationConfig) -> None:
    with pytest.raises(ValueError, match=r"max_operations|interval"):
        rotation.validate()


def test_repr_hides_the_keys() -> None:
    assert "aaaa" not in repr(Keyring.create(b"a" * 32, NOW))
