"""Objects of the first format version stay readable. Never change the recorded bytes."""

import pytest

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.key_set import decode_key_set, is_key_set_authentic
from strongroom_node.backup.log_archive.names import parse_key_set_name, parse_segment_name
from strongroom_node.backup.log_archive.segment import (
    Segment,
    SegmentEntry,
    SnapshotReference,
    decrypt_segment,
    encrypt_segment,
)

ROOT_KEY = bytes(32)
KEY_SET_NAME = parse_key_set_name("keys/20231114T221320.000000Z-37f41b1ae96f3b58.keys")
KEY_SET = bytes.fromhex(
    "535452474b45590192c4a493b0616161616161616161616161616161610182c40c636f72652f6b657972696e67c4650201e955983aff9e86"
    "cf9c0a5c3524854510b020e9685ca28142629019920d5469162a167eb3b9ba3faff434f3ffec6d1091d78a0c38a591d82c0987303f4c043a"
    "f9fa26dea3a68de94ff1fb7b8bf94f727b99ce06b43eca72eb1a33bed3bcc4702568a6d5c410636f72652f7365616c2d636f6e666967c407"
    "01636f6e666967c43101621677492c823a49f69504acc08ee1e421c6030c057cda6f90cc87d68b6f73796bea8be0b2ff5dfc9236842e4b3d"
    "c0c6"
)
SEGMENT_NAME = parse_segment_name(
    "segments/20231114T22/20231114T221320.000000Z-aaaaaaaaaaaaaaaa-1-10-11-start-bbbbbbbbbbbbbbbb.seg"
)
SEGMENT = bytes.fromhex(
    "535452474c4f470100000001e5c0b5ccff5d11c245e88f5e11edea1481402a488778eba23da25db2e5ce4db4c6473385770071f3ba5d6fcc"
    "e7dd736ece0d0c1a0c1ada41f6c41169a3cbe1fe27a6474e0dfccc8557e9be3922afd196fe7e7d3d9d28cf6607cef077cc8a93b5f723847e"
    "77d3cd85e3ba20c233cea23d9043f36195158de50e298a4ec085faa6f1a56267d54097c5e164"
)


@pytest.fixture
def keyring():
    return decode_key_set(KEY_SET_NAME, KEY_SET).decrypt_keyring(ROOT_KEY)


def test_recorded_key_set_opens_the_recorded_segment(keyring):
    assert is_key_set_authentic(KEY_SET_NAME, KEY_SET, ROOT_KEY)
    assert decode_key_set(KEY_SET_NAME, KEY_SET).get_plain("core/seal-config") == b"config"
    assert decrypt_segment(SEGMENT_NAME, SEGMENT, keyring) == Segment(
        b"parent", [SegmentEntry(11, 5, b"command")], SnapshotReference(b"sums", 4)
    )


@pytest.mark.guarantee(label="G3")
def test_every_byte_of_a_segment_is_authenticated(keyring):
    for offset in range(len(SEGMENT)):
        for changed in (SEGMENT[:offset], SEGMENT[:offset] + bytes([SEGMENT[offset] ^ 1]) + SEGMENT[offset + 1 :]):
            with pytest.raises(ArchiveError):
                decrypt_segment(SEGMENT_NAME, changed, keyring)


@pytest.mark.parametrize("field", SEGMENT_NAME._fields)
def test_every_field_of_a_segments_name_is_authenticated(keyring, field):
    value = getattr(SEGMENT_NAME, field)
    name = SEGMENT_NAME._replace(**{field: value + 1 if isinstance(value, int) else "c" * 16})
    with pytest.raises(ArchiveError, match="failed authentication"):
        decrypt_segment(name, SEGMENT, keyring)


def test_key_set_cannot_be_renamed_to_pass_as_a_later_or_another_one():
    assert not is_key_set_authentic(KEY_SET_NAME._replace(time_micros=KEY_SET_NAME.time_micros + 1), KEY_SET, ROOT_KEY)
    with pytest.raises(ArchiveError, match="modified or renamed"):
        decode_key_set(KEY_SET_NAME._replace(fingerprint="0" * 16), KEY_SET)


def test_segment_with_a_later_storage_format_is_rejected(keyring):
    data = encrypt_segment(SEGMENT_NAME, Segment(b"", [], storage_format=LATEST_FORMAT + 1), keyring.active)
    with pytest.raises(ArchiveError, match="needs a newer version"):
        decrypt_segment(SEGMENT_NAME, data, keyring)
