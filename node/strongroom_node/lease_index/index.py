"""The lease indexes: by due time (when revocation is next attempted), and by owning token.

Below `lease/`:

- `id/<lease id>` holds the lease.
- `due/<milliseconds, 16 hex digits>/<lease id>` holds the salted ID of the expiring token; it is empty for a secret.
- `token/<salted token id>/<short lease id>` holds the lease ID.
- `detached/<token's path>/<short lease id>` holds the ID of a lease with `detached_from`, and so does
  `detached/#<key>/<short lease id>` for each of its `detached_token_keys`.
- `irrevocable/<lease id>` and `held/<system>/<short lease id>` exist for leases with `is_irrevocable` and
  `is_revocation_postponed`. A postponed (held) lease is due, but waits for an external system that is
  unreachable or overloaded.
"""

import asyncio
import hashlib
import math
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

import msgspec

from strongroom_node.lease_index.entity_index import EntityIndex
from strongroom_node.lease_index.keys import LEASE_PREFIX
from strongroom_node.lease_index.lease import DECODE_ERRORS, Lease, decode_lease, encode_lease, shorten_lease_id
from strongroom_node.lease_index.time_slices import TimeSliceRateLimiter
from strongroom_node.sdk.token import TokenEntry
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction

POSTPONED_INDEX: Final = "held"
"""The index of leases whose revocation is postponed because their external system is unreachable or overloaded."""

DETACHED_INDEX: Final = "detached"
"""The index of leases that outlive the token of a deleted role, by which a prefix revocation still finds them."""

DUE_IMMEDIATELY: Final = 1.0
"""A due time that is always in the past, so the worker revokes the lease on its next scan."""

PAGE_SIZE: Final = 256
"""Maximum leases that one transaction changes."""

_SHORT_ID_PREFIXES: Final = ("token/", f"{DETACHED_INDEX}/", f"{POSTPONED_INDEX}/")
_MILLISECONDS_PER_SECOND: Final = 1000
_TIME_HEX_DIGITS: Final = 16


@dataclass(frozen=True, slots=True)
class DueEntry:
    """An index entry: the lease that is due at `due_time` (Unix seconds), and its key below `due/`.

    `token` is the salted token ID, or empty for a secret's lease.
    """

    due_time: float
    lease_id: str
    token: str
    key: str


def build_due_key(due_time: float, lease_id: str) -> str:
    """Return the key below `due/`. Times are rounded up, so that nothing is due before it has expired."""
    return f"{math.ceil(due_time * _MILLISECONDS_PER_SECOND):0{_TIME_HEX_DIGITS}x}/{lease_id}"


def parse_due_key(key: str) -> tuple[float, str]:
    """Return the time and the lease ID of a key below `due/`."""
    return int(key[:_TIME_HEX_DIGITS], 16) / _MILLISECONDS_PER_SECOND, key[_TIME_HEX_DIGITS + 1 :]


def build_detached_directory(token_key: str) -> str:
    """Return the directory below `detached/` for a salted token ID or accessor. No login's path starts like it."""
    return f"#{token_key}/"


def list_storage_keys(lease: Lease) -> list[str]:
    """Return all storage keys of a secret's lease below `lease/`, starting with the lease record's key."""
    keys = ["id/" + lease.id]
    if lease.due:
        keys.append("due/" + build_due_key(lease.due, lease.id))
    if lease.token:
        keys.append(f"token/{lease.token}/{shorten_lease_id(lease.id)}")
    if lease.detached_from:
        keys.append(f"{DETACHED_INDEX}/{lease.detached_from}/{shorten_lease_id(lease.id)}")
        directories = map(build_detached_directory, lease.detached_token_keys)
        keys += (f"{DETACHED_INDEX}/{directory}{shorten_lease_id(lease.id)}" for directory in directories)
    if lease.is_irrevocable:
        keys.append("irrevocable/" + lease.id)
    if lease.is_revocation_postponed:
        keys.append(
            f"{POSTPONED_INDEX}/{build_external_system_key(lease.mount_accessor, lease.system)}"
            f"/{shorten_lease_id(lease.id)}"
        )
    return keys


def build_records(lease: Lease) -> dict[str, bytes]:
    """Return all records of a secret's lease by key. An index entry holds the lease ID unless its key has it."""
    lease_key, *index_keys = list_storage_keys(lease)
    return {lease_key: encode_lease(lease)} | {
        key: lease.id.encode() if key.startswith(_SHORT_ID_PREFIXES) else b"" for key in index_keys
    }


@lru_cache
def build_external_system_key(mount_accessor: str, system: str) -> str:
    """Return a cluster-wide unique key for an external system."""
    return hashlib.sha256(f"{mount_accessor}/{system}".encode()).hexdigest()[:16]


class LeaseIndex:
    """Reads and writes the indexes. Write methods use the caller's transaction, which may belong to any view."""

    def __init__(self, scope: Scope, rate_limiter: TimeSliceRateLimiter | None = None) -> None:
        """Create the index without reading anything. `rate_limiter` is shared by all namespaces."""
        self.view = scope.view(LEASE_PREFIX)
        self.entities = EntityIndex(self.view)
        self.rate_limiter = rate_limiter or TimeSliceRateLimiter()
        self._listener: Callable[[float], None] | None = None

    def set_listener(self, listener: Callable[[float], None] | None) -> None:
        """Set the listener that is called with the due time of every new entry."""
        self._listener = listener

    def notify_due(self, due_time: float = DUE_IMMEDIATELY) -> None:
        """Notify the listener of a due time. After a commit, call this again so that the listener sees the entry."""
        if self._listener is not None:
            self._listener(due_time)

    # --- leases of secrets

    def get_lease(self, lease_id: str) -> Lease | None:
        """Return a stored lease. After reading many, call `evict_cached` so that they do not fill the record cache."""
        return self.view.get_cached("id/" + lease_id, decode_lease)

    def get_in_transaction(self, tx: Transaction, lease_id: str) -> Lease | None:
        """Return a stored lease as a transaction sees it."""
        return tx.for_view(self.view).get_cached("id/" + lease_id, decode_lease)

    def evict_cached(self, leases: Iterable[Lease]) -> None:
        """Evict leases from the cache."""
        for lease in leases:
            self.view.evict("id/" + lease.id)

    def put(self, tx: Transaction, lease: Lease, previous: Lease | None) -> None:
        """Store a secret's lease and update its index entries. `previous` is the stored version, or None."""
        index_tx = tx.for_view(self.view)
        old_records = {} if previous is None else build_records(previous)
        new_records = build_records(lease)
        for key in old_records.keys() - new_records.keys():
            index_tx.delete(key)
        for key, value in new_records.items():
            if old_records.get(key) != value:
                index_tx.put(key, value)
        self.entities.put(tx, lease)
        if lease.due:
            self.notify_due(lease.due)

    def delete(self, tx: Transaction, lease: Lease) -> None:
        """Delete a secret's lease and its index entries."""
        index_tx = tx.for_view(self.view)
        for key in list_storage_keys(lease):
            index_tx.delete(key)
        self.entities.delete(tx, lease)

    async def retry_irrevocable_leases(self, is_selected: Callable[[Lease], bool], now: float) -> None:
        """Make the selected irrevocable leases due immediately, because the cause may have been fixed."""
        after = ""
        while lease_ids := self.view.walk("irrevocable", after, PAGE_SIZE):
            with self.view.transaction() as tx:
                for lease_id in lease_ids:
                    lease = None
                    with suppress(*DECODE_ERRORS):  # skip a corrupt record, so that it does not block the others
                        encoded_lease = tx.get("id/" + lease_id)
                        lease = None if encoded_lease is None else decode_lease(encoded_lease)
                    if lease is not None and is_selected(lease):
                        self.expire(tx, lease, now, include_irrevocable=True)
            await tx.commit()
            await asyncio.sleep(0)
            after = lease_ids[-1]

    # --- due times

    def set_due(self, tx: Transaction, lease_id: str, old_due: float, new_due: float, token: str = "") -> None:
        """Move an entry from one due time to another; 0 means no entry."""
        index_tx = tx.for_view(self.view)
        if old_due and build_due_key(old_due, lease_id) != (build_due_key(new_due, lease_id) if new_due else ""):
            index_tx.delete("due/" + build_due_key(old_due, lease_id))
        if new_due:
            index_tx.put("due/" + build_due_key(new_due, lease_id), token.encode())
            self.notify_due(new_due)

    def list_due(self, limit: int, until: float = math.inf, after: str = "") -> list[DueEntry]:
        """Return at most `limit` entries in time order: those due by `until`, and the first one due later.

        `after` is the key of the previous page's last entry.
        """
        entries: list[DueEntry] = []
        for key in self.view.walk("due", after, limit):
            due_time, lease_id = parse_due_key(key)
            # A secret's entry is empty. Checking the size first avoids decrypting it.
            token = self.view.get("due/" + key) or b"" if self.view.size_of("due/" + key) > 0 else b""
            entries.append(DueEntry(due_time, lease_id, token.decode(), key))
            if due_time > until:
                break
        return entries

    def delete_due_entry(self, tx: Transaction, due: DueEntry) -> None:
        """Delete a stale entry from the due index."""
        tx.for_view(self.view).delete("due/" + due.key)

    # --- leases of tokens, whose expiry is stored in the token's own record

    def put_token_lease(self, tx: Transaction, entry: TokenEntry) -> None:
        """Store the lease of a token."""
        lease = Lease(id=entry.lease_id, path=entry.path, token=entry.key)
        tx.for_view(self.view).put("id/" + entry.lease_id, encode_lease(lease))

    def delete_token_lease(self, tx: Transaction, lease_id: str) -> None:
        """Delete the lease of a token."""
        tx.for_view(self.view).delete("id/" + lease_id)

    # --- the secret leases that a token owns

    def expire_token_leases(self, tx: Transaction, token: str, now: float, limit: int) -> int:
        """Expire at most `limit` leases of a token and return their number. Fewer than `limit` means none remain."""
        count, leases = self._unlink_token_leases(tx, token, limit)
        for lease in leases:
            self.expire(tx, lease, now)
        return count

    def detach_token_leases(
        self, tx: Transaction, token: str, detach: Callable[[Lease], Lease], now: float, limit: int
    ) -> int:
        """Store at most `limit` leases of a token as `detach` returns them, and return their number.

        An intent expires instead, because it cannot become a lease without its token.
        """
        count, leases = self._unlink_token_leases(tx, token, limit)
        for lease in leases:
            if lease.intent is None:
                self.put(tx, detach(lease), lease)
            else:
                self.expire(tx, lease, now)
        return count

    def _unlink_token_leases(self, tx: Transaction, token: str, limit: int) -> tuple[int, list[Lease]]:
        """Delete at most `limit` entries of a token's index. Return their number, and the leases that still exist."""
        index_tx = tx.for_view(self.view)
        keys = index_tx.walk(f"token/{token}", limit=limit)
        leases = []
        for key in keys:
            lease_id = (index_tx.get(f"token/{token}/{key}") or b"").decode()
            index_tx.delete(f"token/{token}/{key}")
            encoded_lease = index_tx.get("id/" + lease_id) if lease_id else None
            if encoded_lease is not None:
                leases.append(decode_lease(encoded_lease))
        return len(keys), leases

    def expire(self, tx: Transaction, lease: Lease, now: float, *, include_irrevocable: bool = False) -> None:
        """Make a secret's lease due immediately. An irrevocable lease is skipped unless `include_irrevocable`."""
        if lease.is_irrevocable and not include_irrevocable:
            return
        expired_lease = msgspec.structs.replace(
            lease, expire_time=min(lease.expire_time, now), due=DUE_IMMEDIATELY, attempts=0, is_irrevocable=False
        )
        self.put(tx, expired_lease, lease)
