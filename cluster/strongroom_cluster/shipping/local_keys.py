"""Decide by its key whether a record is shared between sites, or local to one.

Replicating a local record would overwrite the other site's seal configuration or Raft membership. A shared record that
was not replicated would be lost in a failover.
"""

from collections.abc import Iterable
from typing import Final

from strongroom_cluster.command import decode_write
from strongroom_cluster.traces import REQUEST_TAG_PREFIX
from strongroom_storage.entry import RESERVED_PREFIX
from strongroom_storage.log import Operation

SITE_STATE_KEY: Final = b"core/config/site"
"""The storage key of the site's replication role and links.

It is below `core/config/` because every release increments a generation counter when a key with that prefix changes.
"""

SITE_PREFIX: Final = b"core/site/"

LOCAL_PREFIXES: Final = (
    b"core/audit/chains/",
    b"core/backup/",
    b"core/config/cluster",
    SITE_STATE_KEY,
    b"core/drill",  # failover drills
    b"core/hsm/",
    b"core/keyring",
    b"core/raft/",
    b"core/recovery",
    b"core/seal",
    SITE_PREFIX,
)
"""The records that describe one site's nodes, seal and key holders. A secondary itself writes only these records."""

_UNREPLICATED_PREFIXES: Final = (*LOCAL_PREFIXES, RESERVED_PREFIX, REQUEST_TAG_PREFIX)


def is_replicated_key(key: bytes) -> bool:
    """Return whether the record under a key is replicated to all sites."""
    return not key.startswith(_UNREPLICATED_PREFIXES)


def merge_replicated_operations(commands: Iterable[bytes]) -> list[Operation]:
    """Return the last operation on each replicated key in a sequence of commands. Raises CommandInvalid."""
    merged: dict[bytes | None, bytes | None] = {}
    for command in commands:
        if command:
            keys_and_payloads = decode_write(command)
            merged.update(zip(keys_and_payloads[::2], keys_and_payloads[1::2], strict=True))
    return [(key, payload) for key, payload in merged.items() if key and not key.startswith(_UNREPLICATED_PREFIXES)]
