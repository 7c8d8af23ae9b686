"""Read a lease with its owner. Scans bypass the record cache, so that they do not evict the tokens in use."""

from collections.abc import Container

from strongroom_node.expiration.owners import OwnedLease, Owner, derive_owner, get_token_origin
from strongroom_node.lease_index.lease import DECODE_ERRORS, decode_lease
from strongroom_node.tokens.record import decode_entry
from strongroom_storage.view import StorageView


def read_owned_lease(
    leases: StorageView, tokens: StorageView, lease_id: str, mount_paths: Container[str]
) -> OwnedLease | None:
    """Return a lease with its owner, which is the entity, auth mount and role of the lease's token.

    Return None for a revoked token, a corrupt record, or an intent (the write-ahead record of a secret being created).
    """
    try:
        lease = decode_lease(leases.get(lease_id) or b"")
        encoded_token_entry = tokens.get("id/" + lease.token) if lease.token else None
        entry = None if encoded_token_entry is None else decode_entry(encoded_token_entry)
    except DECODE_ERRORS:
        return None
    origin = lease.batch_token_origin or (entry and get_token_origin(entry))
    owner = derive_owner(origin, mount_paths) if origin else Owner()
    if not lease.is_token:
        if lease.intent is not None:
            return None
        return OwnedLease(lease_id, lease.path, owner, False, lease.issue_time, lease.expire_time, lease.error)
    if entry is None or entry.revoked:
        return None
    return OwnedLease(lease_id, lease.path, owner, True, entry.creation_time, entry.expire_time)
