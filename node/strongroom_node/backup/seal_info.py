"""What restores, verification and joins need to know about the cluster's seal."""

from collections.abc import Callable
from typing import Protocol

from strongroom_storage.backend import Backend
from strongroom_storage.entry import BOOTSTRAP_PREFIXES, FLAGS_OFFSET
from strongroom_storage.seal.shares import ShareConfig


class ClusterSealInfo(Protocol):
    """The cluster's seal configuration, used to admit joining nodes and to check that a snapshot can be unsealed."""

    def build_join_seal_info(self) -> tuple[str, ShareConfig, bytes]:
        """Return the seal type, its key share configuration, and the wrapped join key."""
        ...

    @property
    def seal_record_keys(self) -> tuple[bytes, ...]:
        """Return the storage keys of the records that hold the seal configuration and the wrapped keys."""
        ...

    @property
    def has_auto_unseal(self) -> bool:
        """Return whether the configured seal unseals without key shares."""
        ...

    async def unwrap_snapshot_key(self, seal_type: str, wrapped: bytes) -> bytes:
        """Return a snapshot's root key, or this node's current root key under a Shamir seal. Raises SealError."""
        ...

    async def require_restorable(
        self, get_record: Callable[[bytes], bytes | None], *, is_forced: bool = False
    ) -> bytes | None:
        """Return a snapshot's root key, or None if it needs key shares. Raises BadRequest if it cannot be unsealed."""
        ...


def read_key_records(backend: Backend) -> dict[bytes, bytes]:
    """Return the payloads of the keyring and of the seals' records."""
    records = {}
    for prefix in BOOTSTRAP_PREFIXES:
        read_batch = backend.scan_records(prefix)
        while (batch := read_batch(1)) and batch[0][0].startswith(prefix):
            records[batch[0][0]] = batch[0][1][FLAGS_OFFSET:]
    return records
