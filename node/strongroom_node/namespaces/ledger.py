"""Per-namespace accounting, run before the commit of every transaction that writes under `ns/`.

The ledger updates usage counters, enforces namespace limits, increments cache generations and schedules background
work. All of this is derived from the written keys, so no component or engine can bypass it, and the namespace need not
be loaded. `namespaces/ledger/<id>` stores a `LedgerEntry`, and `namespaces/due/<time>/<id>/<kind>` indexes the entry's
two due times.
"""

import math
import shlex
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import StrEnum
from itertools import takewhile
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from strongroom_cluster.fsm import list_generation_classes
from strongroom_node.core.mounts.periodic import PERIODIC_INTERVAL_SECONDS
from strongroom_node.core.mounts.table import BUILT_IN_PATHS
from strongroom_node.expiration.clock_steps import encode_write_time, iter_future_dated_entries
from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.lease_index.index import build_due_key, parse_due_key
from strongroom_node.namespaces.limits import ZERO_USAGE, Usage, find_exceeded_limit, summarize_write
from strongroom_node.namespaces.store import PREFIX, NamespaceRecord, NamespaceStore, build_not_found_error
from strongroom_node.sdk.errors import TooManyRequests
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import NAMESPACE_PREFIX
from strongroom_storage.transaction import Transaction

CURRENT_REQUEST: Final[ContextVar[Request | None]] = ContextVar("tenant request", default=None)
"""The current request in a non-root namespace. Limits are not enforced while it is None, as in background work."""

_BYTE_LIMIT_EXEMPT_REQUEST: Final = Request(Operation.DELETE, "")
"""A placeholder request that is exempt from `max_bytes`.

It replaces `CURRENT_REQUEST` after a request's first write that adds bytes, so that the request cannot fail midway.
"""

ENTRY_PREFIX: Final = PREFIX + "ledger/"

_ENGINE_DATA_PREFIX: Final = "logical/"

_ADVANCE_BATCH_SIZE: Final = 32
"""Due times rescheduled per transaction. A batch takes about a millisecond."""

REVOCATION_OVER_QUOTA_BYTES_MAX: Final = 1 << 20
"""How far a revocation that stores caller-supplied data may exceed `max_bytes`: enough for about 500 certificates.

Such a revocation sets `Request.stores_input`.
The excess is bounded because a tenant that holds its CA's key can sign and revoke any number of certificates.
"""


class WorkKind(StrEnum):
    """The kinds of scheduled work. They run independently, so that one kind cannot delay the other."""

    LEASES = "leases"  # expiry, engine tasks, and the deletion of the namespace
    PERIODIC = "periodic"


class LedgerEntry(msgspec.Struct, frozen=True, array_like=True):
    """The usage of a namespace's subtree, and the next due times of the namespace's own work, in Unix seconds."""

    usage: Usage = ZERO_USAGE
    leases_due: float = math.inf
    periodic_due: float = math.inf
    writes: int = 0
    """The number of write transactions in the namespace. Periodic work uses it to detect concurrent writes."""


class DueWork(NamedTuple):
    """An entry of the due index."""

    due_time: float
    namespace_id: str
    kind: WorkKind
    key: str


class ExceededByteLimit(NamedTuple):
    """A namespace whose `max_bytes` a write exceeds, and the highest usage at which that write would fit."""

    record: NamespaceRecord
    size_max: int


class ByteLimitExceeded(TooManyRequests):
    """A write exceeds `max_bytes`, and no other limit. `limits` has the innermost namespace first."""

    def __init__(self, limits: list[ExceededByteLimit]) -> None:
        self.limits = sorted(limits, key=lambda each: -len(each.record.ancestors))
        super().__init__(_describe_byte_limit(self.limits[0].record, self.limits[0].record.path))

    def with_remedy(self, record: NamespaceRecord, trash_path: str) -> TooManyRequests:
        """Return the final error for one of the limits, which names the namespace whose trash to erase."""
        return TooManyRequests(_describe_byte_limit(record, trash_path))


def _describe_byte_limit(record: NamespaceRecord, trash_path: str) -> str:
    limit = 0 if record.limits is None else record.limits.max_bytes
    command = f"strongroom trash erase -namespace={shlex.quote(trash_path.removesuffix('/'))} -older-than=1h"
    return (
        f'namespace quota exceeded: max_bytes of "{record.path}" is {limit}; deleted data counts until it is erased '
        f'from sys/trash: "{command}" prints a plan for that, and takes another age or a -prefix'
    )


_encode: Final = msgspec.msgpack.Encoder().encode
decode_entry: Final = msgspec.msgpack.Decoder(LedgerEntry).decode


@contextmanager
def write_as_server() -> Iterator[None]:
    """Treat a request's writes like background work, which has no limits and may write to a tainted namespace."""
    context_token = CURRENT_REQUEST.set(None)
    try:
        yield
    finally:
        CURRENT_REQUEST.reset(context_token)


@contextmanager
def forbid_reclaiming() -> Iterator[None]:
    """Make an exceeded `max_bytes` final, for a write that needs entries of the trash which making room could erase."""
    try:
        yield
    except ByteLimitExceeded as error:
        raise TooManyRequests(error.messages[0]) from error


class Ledger:
    """The ledger of all namespaces. `now` returns Unix seconds."""

    def __init__(self, barrier: Barrier, store: NamespaceStore, now: Callable[[], float]) -> None:
        self._store = store
        self._now = now
        self._entries = barrier.view(ENTRY_PREFIX)
        self._due_index = barrier.view(PREFIX + "due/")
        self._due_listeners: list[Callable[[float], None]] = []
        self._is_suspended = False

    def add_due_listener(self, listener: Callable[[float], None]) -> None:
        """Call `listener` with the time of each new entry of the due index."""
        self._due_listeners.append(listener)

    def get(self, namespace_id: str, tx: Transaction | None = None) -> LedgerEntry:
        """Return a namespace's entry from the applied state, or through `tx` if it is given."""
        source = self._entries if tx is None else tx.for_view(self._entries)
        return source.get_cached(namespace_id, decode_entry) or LedgerEntry()

    # --- pre-commit accounting

    def record_write(self, tx: Transaction) -> None:
        """Add the ledger updates for a transaction's writes. Raises TooManyRequests or NotFound to abort it."""
        if self._is_suspended:
            return
        by_namespace: dict[str, list[tuple[str, int, int]]] = {}
        for key, old_size, new_size in tx.list_size_changes():
            if key.startswith(NAMESPACE_PREFIX):
                namespace_id, _, relative_key = key[len(NAMESPACE_PREFIX) :].partition("/")
                by_namespace.setdefault(namespace_id, []).append((relative_key, old_size, new_size))
        for namespace_id, changes in by_namespace.items():
            record = self._store.get(namespace_id, tx) if namespace_id else None
            if record is not None and not (record.tainted and CURRENT_REQUEST.get() is not None):
                self._record_changes(tx, record, changes)
            elif record is not None or any(new_size >= 0 for _, _, new_size in changes):
                raise build_not_found_error()  # namespace deletion could miss the keys of a late write

    def _record_changes(self, tx: Transaction, record: NamespaceRecord, changes: list[tuple[str, int, int]]) -> None:
        usage_delta, earliest_lease_due, changes_tenant_data = summarize_write(changes)
        if not changes_tenant_data:
            return
        entries = tx.for_view(self._entries)
        entry = entries.get_cached(record.id, decode_entry)
        if entry is None or record.tainted:  # built-in mounts are not counted; `delete_entry` subtracts the others
            usage_delta = replace(usage_delta, mounts=0)
        core_keys = [key.encode() for key, _, _ in changes if not key.startswith(_ENGINE_DATA_PREFIX)]
        if core_keys and not record.tainted:
            # Invalidate the caches of each class of records that is written, such as mounts or policies.
            for name in list_generation_classes(core_keys):
                self._store.create_tenant_scope(record.id).mark_changed(tx, name.decode())
        exceeded: list[ExceededByteLimit] = []
        if entry is None:
            self._put_entry(entries, record.id, LedgerEntry(), LedgerEntry(usage_delta))
            usage_delta = replace(usage_delta, namespaces=1)
        else:
            periodic_due = min(entry.periodic_due, self._now() + PERIODIC_INTERVAL_SECONDS)
            updated_entry = LedgerEntry(
                entry.usage.add(usage_delta), min(entry.leases_due, earliest_lease_due), periodic_due, entry.writes + 1
            )
            if record.limits is not None:
                exceeded += _enforce_limits(record, updated_entry.usage, usage_delta)
            self._put_entry(entries, record.id, entry, updated_entry)
        if record.ancestors:
            exceeded += self._add_to_ancestors(entries, record, usage_delta)
        if exceeded:
            raise ByteLimitExceeded(exceeded)
        if usage_delta.size > 0 and CURRENT_REQUEST.get() is not None:
            CURRENT_REQUEST.set(_BYTE_LIMIT_EXEMPT_REQUEST)

    def _add_to_ancestors(
        self, entries: Transaction, record: NamespaceRecord, usage_delta: Usage
    ) -> list[ExceededByteLimit]:
        """Return the byte limits that the change exceeds. Raises TooManyRequests for any other limit."""
        exceeded: list[ExceededByteLimit] = []
        for ancestor_id in record.ancestors if usage_delta != ZERO_USAGE else ():
            entry = entries.get_cached(ancestor_id, decode_entry) or LedgerEntry()
            updated_entry = replace(entry, usage=entry.usage.add(usage_delta))
            ancestor = self._store.get(ancestor_id, entries)
            if ancestor is not None and ancestor.limits is not None:
                exceeded += _enforce_limits(ancestor, updated_entry.usage, usage_delta)
            self._put_entry(entries, ancestor_id, entry, updated_entry)
        return exceeded

    def _put_entry(self, entries: Transaction, namespace_id: str, before: LedgerEntry, after: LedgerEntry) -> None:
        entries.put_cached(namespace_id, _encode(after), decode_entry, after)
        if before.leases_due != after.leases_due:
            self._move_due_index_entry(
                entries, f"{namespace_id}/{WorkKind.LEASES}", before.leases_due, after.leases_due
            )
        if before.periodic_due != after.periodic_due:
            self._move_due_index_entry(
                entries, f"{namespace_id}/{WorkKind.PERIODIC}", before.periodic_due, after.periodic_due
            )

    def _move_due_index_entry(self, tx: Transaction, name: str, old_due: float, new_due: float) -> None:
        if old_due != math.inf:
            tx.for_view(self._due_index).delete(build_due_key(old_due, name))
        if new_due != math.inf:
            tx.for_view(self._due_index).put(build_due_key(new_due, name), encode_write_time(self._now()))
            for listener in self._due_listeners:
                listener(new_due)

    # --- a state that is not served yet

    @contextmanager
    def suspend_accounting(self) -> Iterator[None]:
        """Let writes bypass the ledger. The caller must `recount` their namespaces, from the bottom up."""
        self._is_suspended = True
        try:
            yield
        finally:
            self._is_suspended = False

    async def recount(self, namespace_id: str, trashed_child_ids: Iterable[str]) -> None:
        """Compute a namespace's usage from its keys and its children's entries, and schedule all its work."""
        view = self._store.create_tenant_scope(namespace_id).view("")
        usage = Usage(mounts=-len(BUILT_IN_PATHS))
        async for keys in iter_key_pages(view, "", FOREGROUND_DELAY_FACTOR):
            usage = usage.add(summarize_write((key, -1, view.size_of(key)) for key in keys).usage)
        names = self._store.get_child_names_view(namespace_id)
        for name in names.list_page():
            usage = usage.add(self.get((names.get(name) or b"").decode()).usage).add(Usage(namespaces=1))
        usage = usage.add(Usage(size=sum(self.get(child_id).usage.size for child_id in trashed_child_ids)))
        with self._entries.transaction() as tx:
            entry = self.get(namespace_id, tx)
            self._put_entry(tx, namespace_id, entry, LedgerEntry(usage, self._now(), self._now(), entry.writes + 1))
        await tx.commit()

    # --- scheduled work

    def list_due(self, tx: Transaction, limit: int) -> list[DueWork]:
        """Return the first entries of the due index in time order, including those not yet committed."""
        entries = []
        for key in tx.for_view(self._due_index).walk(limit=limit):
            due_time, name = parse_due_key(key)
            namespace_id, _, kind = name.partition("/")
            entries.append(DueWork(due_time, namespace_id, WorkKind(kind), key))
        return entries

    def is_scheduled(self, work: DueWork) -> bool:
        """Return whether a listed entry is still in the due index, taking in-flight commits into account."""
        with self._due_index.transaction() as tx:
            return tx.get(work.key) is not None

    def set_due(self, tx: Transaction, namespace_id: str, kind: WorkKind, due_time: float) -> None:
        """Set the next due time of one kind of work in an existing namespace; infinity for never."""
        entry = self.get(namespace_id, tx)
        updated_entry = (
            replace(entry, leases_due=due_time) if kind is WorkKind.LEASES else replace(entry, periodic_due=due_time)
        )
        if updated_entry != entry:
            self._put_entry(tx.for_view(self._entries), namespace_id, entry, updated_entry)

    async def correct_due_times(self) -> None:
        """Reschedule to the current time all work that was scheduled while the clock was ahead.

        The scheduler then runs the work and sets its next due time.
        """
        async for key, _seconds_ahead in iter_future_dated_entries(self._due_index, "", self._now()):
            namespace_id, _, kind = parse_due_key(key)[1].partition("/")
            with self._due_index.transaction() as tx:
                if tx.get(key) is not None and self._store.get(namespace_id, tx) is not None:
                    self.set_due(tx, namespace_id, WorkKind(kind), self._now())
            await tx.commit()

    async def advance_due_times(self, seconds: float) -> None:
        """Reschedule to the current time all work that is due within `seconds`.

        The scheduler then runs the work and sets its next due time.
        """
        now = self._now()
        after = build_due_key(now, "~")
        end = build_due_key(now + seconds, "~")
        while keys := [key for key in self._due_index.walk("", after, _ADVANCE_BATCH_SIZE) if key < end]:
            with self._due_index.transaction() as tx:
                for key in keys:
                    namespace_id, _, kind = parse_due_key(key)[1].partition("/")
                    if tx.get(key) is not None and self._store.get(namespace_id, tx) is not None:
                        self.set_due(tx, namespace_id, WorkKind(kind), now)
            await tx.commit()
            after = keys[-1]

    async def schedule_migration(self) -> None:
        """Schedule every namespace's periodic work, which migrates older records. An idle one would never run it."""
        after = ""
        while namespace_ids := self._store.records_view.list_page("", after, _ADVANCE_BATCH_SIZE):
            with self._store.transaction() as tx:
                for namespace_id in namespace_ids:
                    if self._store.get(namespace_id, tx) is not None:
                        entry = self.get(namespace_id, tx)
                        # Counted as a write, so that a job that began in the older format is repeated.
                        due_entry = replace(entry, periodic_due=self._now(), writes=entry.writes + 1)
                        self._put_entry(tx.for_view(self._entries), namespace_id, entry, due_entry)
            await tx.commit()
            after = namespace_ids[-1]
        with self._store.transaction() as tx:
            self._store.mark_migration_scheduled(tx)
        await tx.commit()

    def delete_due(self, tx: Transaction, work: DueWork) -> None:
        """Delete an entry of the due index whose namespace does not exist."""
        tx.for_view(self._due_index).delete(work.key)

    def delete_entry(self, tx: Transaction, record: NamespaceRecord) -> None:
        """Delete the entry of an emptied namespace, and subtract its remaining usage from its ancestors."""
        entries = tx.for_view(self._entries)
        entry = self.get(record.id, tx)
        self._add_to_ancestors(entries, record, Usage(namespaces=-1).add(entry.usage, -1))
        self._put_entry(entries, record.id, entry, LedgerEntry())
        entries.delete(record.id)

    # --- namespaces in the trash

    def has_entry(self, tx: Transaction, namespace_id: str) -> bool:
        """Return whether a namespace exists or is in the trash."""
        return tx.for_view(self._entries).get(namespace_id) is not None

    def suspend_entry(self, tx: Transaction, record: NamespaceRecord) -> None:
        """Cancel the work of a namespace that moves to the trash. Only its bytes still count for its ancestors."""
        entries = tx.for_view(self._entries)
        entry = self.get(record.id, tx)
        self._add_to_ancestors(entries, record, Usage(mounts=-entry.usage.mounts, namespaces=-1))
        self._put_entry(entries, record.id, entry, replace(entry, leases_due=math.inf, periodic_due=math.inf))

    def resume_entry(self, tx: Transaction, record: NamespaceRecord) -> None:
        """Undo `suspend_entry`. Raises TooManyRequests if an ancestor has no room for the namespace or its mounts."""
        entries = tx.for_view(self._entries)
        entry = self.get(record.id, tx)
        self._add_to_ancestors(entries, record, Usage(mounts=entry.usage.mounts, namespaces=1))
        self._put_entry(entries, record.id, entry, replace(entry, leases_due=self._now(), periodic_due=self._now()))

    def delete_suspended_entry(self, tx: Transaction, record: NamespaceRecord) -> None:
        """Delete the entry of an erased namespace, and subtract its bytes from its ancestors.

        Release 0.9.0 may have erased one of those, and has then subtracted the bytes from the others above it.
        """
        entries = tx.for_view(self._entries)
        ancestors = tuple(takewhile(lambda each: self.has_entry(tx, each), reversed(record.ancestors)))
        usage_delta = Usage(size=-self.get(record.id, tx).usage.size)
        self._add_to_ancestors(entries, replace(record, ancestors=ancestors), usage_delta)
        entries.delete(record.id)


def _enforce_limits(record: NamespaceRecord, new_usage: Usage, usage_delta: Usage) -> list[ExceededByteLimit]:
    """Raise TooManyRequests if the current request's change exceeds a namespace's limit. Return only `max_bytes`.

    Erasing the trash helps only against that limit, so the caller checks all others before it reports this one.
    """
    request = CURRENT_REQUEST.get()
    if request is None or record.limits is None:
        return []
    declaration = request.declaration
    size_before = new_usage.size - usage_delta.size
    if request.stores_input:
        new_usage = replace(new_usage, size=new_usage.size - REVOCATION_OVER_QUOTA_BYTES_MAX)
    elif request.operation is Operation.DELETE or (declaration is not None and declaration.may_exceed_byte_limit):
        usage_delta = replace(usage_delta, size=0)
    if (exceeded_limit := find_exceeded_limit(record.limits, new_usage, usage_delta)) is None:
        return []
    name, limit = exceeded_limit
    if name != "max_bytes":
        raise TooManyRequests(f'namespace quota exceeded: {name} of "{record.path}" is {limit}')
    return [ExceededByteLimit(record, size_before - (new_usage.size - limit))]
