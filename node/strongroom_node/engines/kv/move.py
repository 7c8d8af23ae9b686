"""Move or copy KV v2 secrets with all their versions, within a mount or between two."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgspec

from strongroom_node.engines.kv import expiry
from strongroom_node.engines.kv.engine import METADATA, KVEngine, build_data_key, generate_secret_id
from strongroom_node.engines.kv.events import estimate_event_bytes
from strongroom_node.engines.kv.move_journal import MOVE_OVERHEAD_BYTES, record_moves
from strongroom_node.engines.kv.record import Config, SecretMetadata
from strongroom_node.engines.kv.store import list_data_keys, load_version_data, store_secret
from strongroom_storage.transaction import Transaction

_RECORD_GROWTH_BYTES: Final = 16
"""Upper bound for the bytes that a metadata record grows by when a move or copy sets its `at_path_since` time."""


class MountTransaction(NamedTuple):
    """A transaction on a mount's view, and the mount's configuration, which is loaded once for all secrets."""

    tx: Transaction
    config: Config


@dataclass(frozen=True, slots=True)
class SecretMover:
    """Moves secrets from one engine to another, which may be the same. With `is_copy`, the source stays."""

    source: KVEngine
    target: KVEngine
    is_copy: bool

    @property
    def is_same_mount(self) -> bool:
        """Return whether the source and the target are in one mount."""
        return self.source.mount.uuid == self.target.mount.uuid

    @property
    def is_rename(self) -> bool:
        """Return whether this is a move within one mount.

        Only the metadata record moves then, because the data of each version is stored under the secret's ID.
        """
        return not self.is_copy and self.is_same_mount

    def estimate_size(self, name: str, target_name: str, secret: SecretMetadata, record_bytes: int) -> tuple[int, int]:
        """Return how many values `transfer` would copy, and an upper bound for the bytes it adds to a transaction."""
        prefix_bytes = len(self.source.view.prefix) + len(self.target.view.prefix)
        size = (
            record_bytes
            + _RECORD_GROWTH_BYTES
            + prefix_bytes
            + (0 if self.is_copy else estimate_event_bytes(self.source, name, is_removal=True))
            + estimate_event_bytes(self.target, target_name)
            + expiry.ENTRY_OVERHEAD_BYTES
            + len(target_name.encode())
            + len((METADATA + name + METADATA + target_name).encode())
        )
        if not self.is_copy:
            paths = self.source.mount.path + name + self.target.mount.path + target_name
            size += (len(paths.encode()) + MOVE_OVERHEAD_BYTES) * (1 if self.is_same_mount else 2)
        if self.is_rename:
            return 0, size
        keys = list_data_keys(secret)
        return len(keys), size + sum(prefix_bytes + 2 * len(key) + self.source.view.size_of(key) for key in keys)

    def transfer(
        self, source: MountTransaction, target: MountTransaction, name: str, target_name: str, secret: SecretMetadata
    ) -> None:
        """Move or copy one secret to an unused name. `source` and `target` are two views of one transaction."""
        now = self.target.now()
        if self.is_rename:
            store_secret(self.source, source.tx, name, None, config=source.config)
            renamed = msgspec.structs.replace(secret, at_path_since=now)
            store_secret(self.target, target.tx, target_name, renamed, config=target.config)
            return
        numbers = secret.list_stored_versions()
        bodies = ((number, load_version_data(source.tx, name, secret, number)) for number in numbers)
        copy = msgspec.structs.replace(secret, id=generate_secret_id(), at_path_since=now)
        store_secret(self.target, target.tx, target_name, copy, bodies=bodies, config=target.config)
        if not self.is_copy:
            erased_keys = [build_data_key(secret, number) for number in numbers]
            store_secret(self.source, source.tx, name, None, erased_keys=erased_keys, config=source.config)

    def record(self, source_tx: Transaction, target_tx: Transaction, moves: Iterable[tuple[str, str, int]]) -> None:
        """Add the old name, new name and creation time of each moved secret to the journals of both mounts."""
        if self.is_copy:
            return
        source_path, target_path = self.source.mount.path, self.target.mount.path
        entries = [(source_path + name, target_path + target_name, created) for name, target_name, created in moves]
        record_moves(self.source, source_tx, entries)
        if not self.is_same_mount:
            record_moves(self.target, target_tx, entries)


def is_copy_of(copy: SecretMetadata, secret: SecretMetadata) -> bool:
    """Return whether two records have the same history, down to each timestamp."""
    return msgspec.structs.replace(copy, id=secret.id, at_path_since=secret.at_path_since) == secret
