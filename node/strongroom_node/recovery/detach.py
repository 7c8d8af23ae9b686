"""Turn a rebuilt state into that of a new cluster, which shares no peer, site or backup series with the old one."""

import time
from typing import Final

from strongroom_cluster.shipping.local_keys import SITE_PREFIX, SITE_STATE_KEY
from strongroom_node.backup.continuity import CONTINUITY_ENABLED_KEY, CONTINUITY_MARKER_PREFIX
from strongroom_node.backup.snapshots.layout import (
    DOWNLOAD_KEY,
    PROGRESS_PREFIX,
    ROLL_LOCK_KEY,
    SERIES_KEY,
    STATUS_PREFIX,
    Origin,
    build_series_id,
    parse_series_tag,
)
from strongroom_node.core.ceremonies.rewrap import rewrap_for_target
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.recovery.errors import RecoveryFailed
from strongroom_node.recovery.target import TargetStore
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.seal.errors import SealError
from strongroom_storage.seal.protocol import Seal

_DROPPED_PREFIXES: Final = (
    # The old nodes, and the CA whose certificates would let them connect.
    b"core/raft/nodes/",
    b"core/raft/verify/",
    b"core/raft/authorities",
    # With the link keys, the copy could pose as the site that its secondaries follow.
    SITE_STATE_KEY,
    SITE_PREFIX,
    # With the series, the copy would append to the old cluster's backups, and delete them.
    SERIES_KEY.encode(),
    STATUS_PREFIX.encode(),
    PROGRESS_PREFIX.encode(),
    DOWNLOAD_KEY.encode(),
    b"core/drill",
    ROLL_LOCK_KEY.encode(),
    # The missing markers signal to webhooks and secret sync that history was discarded.
    CONTINUITY_MARKER_PREFIX.encode(),
)


async def detach_from_old_cluster(state: TargetStore, log_index: int) -> None:
    """Delete the records that describe the old cluster, and start a key term that it does not use.

    The new backup series records that it continues the old one at `log_index`.
    """
    old_series_id = state.barrier.root_view.get(SERIES_KEY)
    keys = [key for prefix in _DROPPED_PREFIXES for key, _ in state.store.iter_records(prefix)]
    state.store.apply([(key, None) for key in keys])
    await state.barrier.keyring.rotate()  # two clusters would each count only their own encryptions under one key
    with state.barrier.root_view.transaction() as tx:
        tx.put(CONTINUITY_ENABLED_KEY, b"1")
        if old_series_id is not None:
            origin = Origin(parse_series_tag(old_series_id.decode()), log_index)
            tx.put(SERIES_KEY, build_series_id(time.time(), random_bytes(4), origin).encode())
    await tx.commit()


async def wrap_for_new_seal(state: TargetStore, seal: Seal, old_seal: Seal, combined_key: bytes | None) -> list[str]:
    """Let `seal` unseal the state instead of `old_seal`, and return warnings. Raises RecoveryFailed."""
    barrier = state.barrier
    try:
        result = await rewrap_for_target(
            StoredKeys(barrier.get_plain), barrier.keys.root_key(), seal, combined_key, old_seal=old_seal
        )
    except SealError as error:
        raise RecoveryFailed(f"the configured seal cannot wrap the root key: {error}") from error
    await barrier.put_plain(result.records)
    return result.warnings
