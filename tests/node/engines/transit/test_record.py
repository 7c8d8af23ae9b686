"""The version rules of a transit key, at their boundaries."""

import pytest
from msgspec.structs import replace

from strongroom_node.engines.transit import record
from strongroom_node.sdk.errors import BadRequest

KEY = record.TransitKey(id="k", type="aes256-gcm96", creation_times=(1, 2, 3, 4, 5))


@pytest.mark.parametrize(
    "select", [record.select_encryption_version, record.select_signing_version, record.select_hmac_version]
)
@pytest.mark.parametrize("minimum", ["min_encryption_version", "min_decryption_version"])
def test_key_version_below_min_encryption_or_min_decryption_version_or_above_the_latest_is_rejected(select, minimum):
    key = replace(KEY, **{minimum: 3})
    assert [select(key, number) for number in (0, 3, 5)] == [5, 3, 5]
    for number in (-1, 2, 6):
        with pytest.raises(BadRequest):
            select(key, number)


@pytest.mark.parametrize(
    "fields", [{"min_decryption_version": 3}, {"min_available_version": 3, "creation_times": (3, 4, 5)}]
)
def test_only_stored_versions_from_the_minimum_to_the_latest_decrypt(fields):
    key = replace(KEY, **fields)
    assert [number for number in range(-1, 8) if record.may_decrypt_or_verify(key, number)] == [3, 4, 5]


@pytest.mark.parametrize(
    "changes",
    [
        {"min_decryption_version": 2},
        {"min_decryption_version": 6},
        {"min_encryption_version": 6},
        {"min_decryption_version": 5, "min_encryption_version": 4},
    ],
)
def test_minimum_version_just_outside_of_the_usable_range_is_rejected(changes):
    key = replace(KEY, min_available_version=3, creation_times=(3, 4, 5), min_decryption_version=3)
    assert (
        record.apply_settings(key, {"min_decryption_version": 5, "min_encryption_version": 5}).min_decryption_version
        == 5
    )
    with pytest.raises(BadRequest):
        record.apply_settings(key, changes)


def test_trim_keeps_the_minimum_version_and_cannot_be_reversed():
    key, deleted = record.trim_versions(replace(KEY, min_decryption_version=3, min_encryption_version=4), 3)
    assert (list(deleted), key.first_version, key.latest_version) == ([1, 2], 3, 5)
    for number in (2, 4):
        with pytest.raises(BadRequest):
            record.trim_versions(key, number)
