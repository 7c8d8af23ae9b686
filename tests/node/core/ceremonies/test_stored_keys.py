"""The key records are readable and writable while sealed, so their form is checked before use."""

import pytest
from support.fakes.kms import FakeKMS

from strongroom_node.core.ceremonies.stored_keys import (
    RECOVERY_CONFIG_PATH,
    ROOT_PURPOSE,
    StoredKeys,
    parse_copies,
    unwrap_key,
)
from strongroom_storage import codec
from strongroom_storage.errors import StoreCorrupt
from strongroom_storage.seal.copies import MULTISEAL_TYPE, SealCopy, encode_copies
from strongroom_storage.seal.errors import UnwrapFailed


@pytest.mark.parametrize("config", [{"shares": "3", "threshold": 2}, {"shares": 3, "threshold": None}])
def test_share_config_without_numbers_is_corrupt(config):
    with pytest.raises(StoreCorrupt, match="is not readable"):
        _ = StoredKeys({RECOVERY_CONFIG_PATH: codec.pack(config)}.get).share_config


def test_record_is_a_list_only_if_the_seal_type_makes_its_mac_mandatory():
    record = encode_copies([SealCopy("a", "static", b"1"), SealCopy("b", "static", b"2")], bytes(32))
    assert parse_copies("static", record) == (SealCopy("", "static", record),)
    assert parse_copies(MULTISEAL_TYPE, b"blob") == (SealCopy("", MULTISEAL_TYPE, b"blob"),)


@pytest.mark.parametrize("length", [31, 33])
async def test_wrapped_key_of_another_length_is_rejected(length):
    seal = FakeKMS("main").seal()
    with pytest.raises(UnwrapFailed):
        await unwrap_key(await seal.wrap(ROOT_PURPOSE + bytes(length)), ROOT_PURPOSE, seal)
