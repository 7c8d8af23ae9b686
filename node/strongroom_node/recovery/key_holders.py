"""Compare the key set that was unlocked with the end of the log, so that former key holders do not return unnoticed."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from strongroom_node.backup.log_archive.key_set import KeySet
from strongroom_node.backup.log_archive.keys import ArchiveKeys
from strongroom_node.core.ceremonies.stored_keys import KEY_RECORD_PATHS
from strongroom_node.recovery.errors import RecoveryFailed
from strongroom_node.recovery.unlock import RootKeyUnlocker
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.seal.errors import SealError


@dataclass(frozen=True, slots=True, repr=False)
class ReplayedKeys:
    """The key set that a replay has installed, and the payloads of the key records that the state itself had."""

    installed: ArchiveKeys
    at_snapshot: Mapping[bytes, bytes]
    at_target: Mapping[bytes, bytes]


async def install_latest_key_holders(
    barrier: Barrier,
    keys: ReplayedKeys,
    later_changes: Mapping[bytes, bytes | None],
    end_time: float,
    unlocker: RootKeyUnlocker,
) -> str:
    """Install the seals and key holders of the log's end, if they are later and the operator's keys open them.

    Return a warning unless the installed key set was the latest.
    """
    installed = _read_bodies(keys.installed.records)
    logged = _read_bodies({**keys.at_target, **later_changes})
    # A key set may also be ahead of the log, because it is uploaded before its segment.
    was_logged = installed in (_read_bodies(keys.at_snapshot), _read_bodies(keys.at_target))
    is_outdated = installed != logged and (was_logged or keys.installed.time_micros < seconds_to_micros(end_time))
    if is_outdated:
        with suppress(SealError, RecoveryFailed):
            if barrier.keys.is_root_key(await unlocker.unwrap(logged.get)):
                await barrier.put_plain(logged)
                if not keys.installed.is_replaced:
                    return "the latest key set is missing or unusable, so the seals and key holders are the log's last"
    if not (is_outdated or keys.installed.is_replaced):
        return ""
    return (
        f"this key was replaced after {format_micros(keys.installed.time_micros)}, and does not open the current key"
        " set; the recovered cluster has the former seals and key holders"
    )


def _read_bodies(payloads: Mapping[bytes, bytes | None]) -> dict[str, bytes | None]:
    key_set = KeySet("", 0, {key: payload for key, payload in payloads.items() if payload is not None})
    return {path: key_set.get_plain(path) for path in KEY_RECORD_PATHS}
