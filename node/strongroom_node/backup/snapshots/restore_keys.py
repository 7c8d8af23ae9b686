"""The keys that survive a restore, and the explanation for a snapshot that can only bring its own.

See docs/design/backups.md#the-current-keys-survive.
"""

import time
from typing import Final

from strongroom_cluster.archive.unpack import ArchiveKeysMismatch, ClusterKeys
from strongroom_cluster.snapshots.staging import StagingRejected
from strongroom_node.backup.seal_info import read_key_records
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.entry import BOOTSTRAP_PREFIXES, KEYRING_KEY

SHARE_BACKUP_PREFIX: Final = "core/backup/"
"""The encrypted copies of the current key shares, which `sys/rekey/backup` returns."""

REKEYED_PATHS: Final = ("core/wrapping-key", "token/batch-key", "token/retained-batch", "token/vault-batch-keys")
"""The signing keys that a rekey replaces or deletes. With the snapshot's, a former key holder could forge tokens."""


def read_cluster_keys(barrier: Barrier) -> ClusterKeys:
    """Return the keyring, the records of the seals and key holders, and the signing keys. Raises BarrierSealed."""
    keyring = barrier.keys.require_keyring().with_counts(barrier.keys.get_encryption_counts())
    share_backups = barrier.view(SHARE_BACKUP_PREFIX)
    return ClusterKeys(
        keyring=Keyring.decode(keyring.encode()),  # a copy, because sealing wipes the original
        time=time.time(),
        prefixes=(*BOOTSTRAP_PREFIXES, SHARE_BACKUP_PREFIX.encode()),
        payloads=_read_seal_records(barrier),
        values={
            SHARE_BACKUP_PREFIX + name: value for name in share_backups.walk() if (value := share_backups.get(name))
        },
        rekeyed_values={path: barrier.root_view.get(path) for path in REKEYED_PATHS},
    )


def require_unchanged_keys(barrier: Barrier, keys: ClusterKeys) -> None:
    """Raise StagingRejected if installing `keys` would undo a rekey, a rotation or a seal change."""
    if _read_seal_records(barrier) != keys.payloads or barrier.keyring.status().term != keys.keyring.active.term:
        raise StagingRejected("this cluster's keys were rotated meanwhile")


def explain_mismatch(error: ArchiveKeysMismatch, *, has_auto_unseal: bool) -> str:
    """Return why a snapshot needs a forced restore, and how the nodes would be unsealed afterwards."""
    if error.is_unwrapped:
        reason = "belongs to another cluster, although a seal of this node opens it"
        result = "That cluster's keys, key holders and tokens then replace this one's"
    elif not has_auto_unseal:
        reason = "was created with different unseal keys, by another cluster or before a rekey"
        result = "Every node then stays sealed until it is unsealed with those keys"
    else:
        reason = "was created under a Shamir seal, so this node's seal does not open it"
        result = "Every node then stays sealed until operator unseal -migrate gets the snapshot's unseal keys"
    return (
        f"the snapshot {reason}; use snapshot-force (operator raft snapshot restore -force) to restore it anyway."
        f" {result}"
    )


def _read_seal_records(barrier: Barrier) -> dict[bytes, bytes]:
    return {key: payload for key, payload in read_key_records(barrier.backend).items() if key != KEYRING_KEY}
