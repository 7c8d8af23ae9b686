"""`sys/rotate` and `sys/key-status`: key terms of the barrier. `sys/rotate/root` is rekeying, in `rekey.py`."""

from datetime import UTC, datetime, timedelta
from typing import Any, Final

from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.durations import DurationInvalid, format_duration, parse_duration
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.barrier.keyring import (
    INTERVAL_SECONDS_MIN,
    OPERATIONS_MAX_DEFAULT,
    OPERATIONS_MAX_LOWER_BOUND,
    RotationConfig,
)

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def get_key_status(barrier: Barrier) -> dict[str, Any]:
    """Return the active key term, its install time and its number of encryptions. Raises Sealed."""
    with translate_errors():
        status = barrier.keyring.status()
    install_time = _EPOCH + timedelta(microseconds=round(status.installed * 1_000_000))
    return {
        "term": status.term,
        "install_time": install_time.strftime("%Y-%m-%dT%H:%M:%S.%f") + "000Z",
        "encryptions": status.encryptions,
    }


async def rotate_key(barrier: Barrier) -> int:
    """Add a key term and return its number. Raises Sealed."""
    with translate_errors():
        return await barrier.keyring.rotate()


def get_rotation_config(barrier: Barrier) -> dict[str, Any]:
    """Return the auto-rotation settings. As in Vault, the interval is 0 or a Go duration string. Raises Sealed."""
    with translate_errors():
        rotation = barrier.keyring.rotation
    interval = rotation.interval_seconds
    return {
        "enabled": rotation.is_enabled,
        "interval": format_duration(interval) if interval else 0,
        "max_operations": rotation.operations_max,
    }


async def configure_rotation(
    barrier: Barrier,
    *,
    enabled: bool | None = None,
    interval: float | str | None = None,
    max_operations: int | None = None,
) -> None:
    """Update the provided settings. `interval` is seconds or a duration string. Raises BadRequest or Sealed."""
    with translate_errors():
        current_config = barrier.keyring.rotation
    operations_max = current_config.operations_max if max_operations is None else max_operations
    if not OPERATIONS_MAX_LOWER_BOUND <= operations_max <= OPERATIONS_MAX_DEFAULT:
        raise BadRequest(f"max_operations must be in the range [{OPERATIONS_MAX_LOWER_BOUND},{OPERATIONS_MAX_DEFAULT}]")
    try:
        interval_seconds = current_config.interval_seconds if interval is None else int(parse_duration(interval))
    except DurationInvalid as error:
        raise BadRequest(str(error)) from error
    if interval_seconds and interval_seconds < INTERVAL_SECONDS_MIN:
        raise BadRequest(f"interval must be greater or equal to {format_duration(INTERVAL_SECONDS_MIN)}")
    is_enabled = current_config.is_enabled if enabled is None else enabled
    with translate_errors():
        await barrier.keyring.set_rotation(RotationConfig(operations_max, interval_seconds, is_enabled))
