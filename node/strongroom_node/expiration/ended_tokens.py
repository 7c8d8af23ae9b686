"""Remove tokens that have expired or have a tombstone. The leases of a deleted role's tokens run to their expiry."""

import math
from collections.abc import Iterable, Iterator
from functools import partial

from msgspec.structs import replace

from strongroom_node.expiration.owners import get_token_origin
from strongroom_node.lease_index.lease import Lease
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.record import ANCESTORS_MAX, SHADOW
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.ttl import min_positive


async def remove_tokens(tokens: TokenStore, entries: Iterable[TokenEntry]) -> None:
    """Remove tokens and their descendants. Revoke their leases, unless a role's deletion ended the token first."""
    revoked_keys = []
    detachers = {}
    for entry in entries:
        tombstone = tokens.tombstones.find(entry)
        if tombstone is not None and tombstone.keeps_leases and tombstone.time < (entry.expire_time or math.inf):
            detachers[entry.key] = partial(detach_lease, tokens, entry)
        else:
            revoked_keys.append(entry.key)
    await tokens.revoke(*revoked_keys)
    if detachers:
        await tokens.revoke_keeping_leases(detachers)


def detach_lease(tokens: TokenStore, root: TokenEntry, owner: TokenEntry, lease: Lease) -> Lease:
    """Return a lease without its token `owner`, which is `root` or a descendant of it.

    No renewal extends the lease, and it does not outlast the longest possible life of those tokens. Like a batch
    token's lease, it names its origin, so that `token revoke`, `revoke-owner` and an offboarding still find it.
    """
    expire_time = min(lease.expire_time, _compute_latest_expiry(root), _compute_latest_expiry(owner))
    has_other_entity = bool(root.entity_id) and owner.entity_id != root.entity_id
    is_in_same_namespace = owner.type != SHADOW and owner.namespace == root.namespace
    holders = (root, *_iter_lineage(tokens, owner)) if is_in_same_namespace else ()
    token_keys = {
        key for holder in holders for key in (holder.key, tokens.compute_accessor_key(holder.accessor)) if key
    }
    if is_in_same_namespace:
        token_keys.update(tokens.tombstones.list_key_hashes(root))
    return replace(
        lease,
        token="",
        expire_time=expire_time,
        expiry_limit=expire_time,
        due=expire_time if lease.due == lease.expire_time else lease.due,  # otherwise its revocation has started
        batch_token_origin=lease.batch_token_origin or get_token_origin(owner),
        guest_entity=(root.namespace, root.entity_id) if has_other_entity else lease.guest_entity,
        detached_from=root.path if is_in_same_namespace else "",  # elsewhere, that path is another mount's
        detached_token_keys=tuple(sorted(token_keys)),
    )


def _iter_lineage(tokens: TokenStore, entry: TokenEntry) -> Iterator[TokenEntry]:
    """Yield a token and its ancestors in this namespace. A removal starts at the leaves, so they are still stored."""
    for _ in range(ANCESTORS_MAX + 1):
        yield entry
        if not entry.parent or (parent := tokens.get_stored(entry.parent)) is None:
            return
        entry = parent


def _compute_latest_expiry(entry: TokenEntry) -> float:
    """Return the time to which renewals could extend a token by its own limits; infinity if it has none."""
    if not entry.renewable:
        return entry.expire_time or math.inf
    max_ttl = min_positive(entry.explicit_max_ttl, 0.0 if entry.period else entry.max_ttl)
    return max(entry.expire_time, entry.creation_time + max_ttl) if max_ttl else math.inf
