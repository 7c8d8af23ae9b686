"""Key rotation and its automatic schedule."""

import re

import pytest

from strongroom_node.core.ceremonies.rotate import configure_rotation, get_key_status, get_rotation_config, rotate_key
from strongroom_node.sdk.errors import BadRequest, Sealed


async def test_rotation_increments_the_key_term_and_old_data_stays_readable(unsealed):
    await unsealed.write(b"kept")
    before = get_key_status(unsealed.store.barrier)
    assert set(before) == {"term", "install_time", "encryptions"}
    assert before["term"] == 1
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z", before["install_time"])
    assert await rotate_key(unsealed.store.barrier) == 2
    assert get_key_status(unsealed.store.barrier)["term"] == 2
    assert unsealed.read() == b"kept"


async def test_rotation_config_changes_only_the_specified_fields(unsealed):
    barrier = unsealed.store.barrier
    assert get_rotation_config(barrier) == {"enabled": True, "interval": 0, "max_operations": 3_865_470_566}
    await configure_rotation(barrier, interval="25h")
    await configure_rotation(barrier, max_operations=1_000_000)
    await configure_rotation(barrier, enabled=False)
    assert get_rotation_config(barrier) == {"enabled": False, "interval": "25h0m0s", "max_operations": 1_000_000}
    await configure_rotation(barrier, interval=0)
    assert get_rotation_config(barrier)["interval"] == 0


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"max_operations": 999_999}, "max_operations must be in the range [1000000,3865470566]"),
        ({"max_operations": 0}, "max_operations must be in the range [1000000,3865470566]"),
        ({"max_operations": 2**40}, "max_operations must be in the range [1000000,3865470566]"),
        ({"interval": "23h"}, "interval must be greater or equal to 24h0m0s"),
        ({"interval": -90_000}, "interval must be greater or equal to 24h0m0s"),
        ({"interval": "soon"}, "time: invalid duration"),
    ],
)
async def test_invalid_rotation_config_is_rejected(unsealed, change, message):
    before = get_rotation_config(unsealed.store.barrier)
    with pytest.raises(BadRequest) as raised:
        await configure_rotation(unsealed.store.barrier, **change)
    assert raised.value.messages[0].startswith(message)
    assert get_rotation_config(unsealed.store.barrier) == before


async def test_rotation_endpoints_are_rejected_while_sealed(harness):
    with pytest.raises(Sealed):
        get_key_status(harness.store.barrier)
    with pytest.raises(Sealed):
        get_rotation_config(harness.store.barrier)
    with pytest.raises(Sealed):
        await rotate_key(harness.store.barrier)
    with pytest.raises(Sealed):
        await configure_rotation(harness.store.barrier, enabled=False)
