"""Random identifiers are well-formed and uniformly distributed."""

import uuid
from collections import Counter

from strongroom_storage.crypto.entropy import (
    BASE62,
    UUIDSource,
    generate_uuid7,
    random_base62,
    random_bytes,
    random_uuid,
)


def test_random_values_have_the_requested_length_and_format() -> None:
    assert len(random_bytes(7)) == 7
    assert [len(random_base62(n)) for n in (0, 1, 24, 95)] == [0, 1, 24, 95]
    assert uuid.UUID(random_uuid()).version == 4
    assert random_uuid() != random_uuid()


def test_base62_characters_are_uniformly_distributed() -> None:
    """62 does not divide 256: without rejection sampling, the first eight characters would be 25 % too frequent."""
    counts = Counter(random_base62(62 * 1000))
    assert set(counts) == set(BASE62)
    assert all(800 < count < 1200 for count in counts.values())  # six standard deviations


def test_uuid_source_generates_unique_version_4_uuids():
    source = UUIDSource()
    uuids = [source() for _ in range(1000)]
    assert len(set(uuids)) == 1000
    assert all(uuid.UUID(value).version == 4 and uuid.UUID(value).variant == uuid.RFC_4122 for value in uuids)


def test_uuid7_starts_with_its_timestamp():
    uuids = [generate_uuid7(now) for now in (1.0, 1.5, 1_797_852_000.25, 9e9)]
    assert uuids == sorted(uuids)
    assert [uuid.UUID(value).int >> 80 for value in uuids] == [1000, 1500, 1_797_852_000_250, 9_000_000_000_000]
    assert {(uuid.UUID(value).version, uuid.UUID(value).variant) for value in uuids} == {(7, uuid.RFC_4122)}
    assert generate_uuid7(1.0) != uuids[0]
