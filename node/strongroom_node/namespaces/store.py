"""The records of all namespaces, and the lookup of a namespace by path or ID without loading its components.

Below `namespaces/`, `id/<id>` holds the record, and `name/<parent id>/<name>` the ID.
Other keys hold per-namespace usage counters and due times; see `ledger.py`. `trash.py` has the deleted namespaces.
"""

from dataclasses import dataclass
from typing import Final

import msgspec

from strongroom_node.namespaces.names import PATH_CHARACTERS_MAX, is_valid_name, parse_namespace_suffix
from strongroom_node.sdk.errors import NamespaceLocked, NotFound
from strongroom_node.sdk.namespace import ROOT_ID, ROOT_NAMESPACE, Namespace
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import NAMESPACE_PREFIX
from strongroom_storage.scope import PrefixScope, Scope
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

PREFIX: Final = "namespaces/"

CACHED_LOOKUPS_MAX: Final = 4096
"""Size limit of each lookup cache (by path, by ID).

It is four times the number of namespaces that can be loaded at once, because misses are cached too.
"""

_GENERATION_NAME: Final = "records"
"""Name of the generation counter that changes with every write of a record, and so invalidates the lookup caches."""

_MIGRATION_MARKER: Final = "format-7"
"""Written once every namespace from before this storage format has its periodic work scheduled."""


class NamespaceLimits(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The limits of a namespace together with its descendants. 0 means no limit."""

    max_bytes: int = 0
    max_leases: int = 0
    max_mounts: int = 0
    max_namespaces: int = 0
    rate: int = 0
    """Requests per second on each node, from all clients together."""


class NamespaceLock(msgspec.Struct, frozen=True):
    """An API lock. `depth` is the nesting depth of the namespace whose policy allowed the lock; 0 for root."""

    key_hash: bytes
    depth: int


class NamespaceRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One namespace other than root. `ancestors` are IDs, from the top down and without root."""

    id: str
    uuid: str
    path: str
    ancestors: tuple[str, ...] = ()
    custom_metadata: dict[str, str] = {}
    lock: NamespaceLock | None = None
    limits: NamespaceLimits | None = None
    tainted: bool = False
    """Whether the namespace is being deleted."""
    is_forced: bool = False
    """Whether the deletion abandons the leases that it cannot revoke."""
    deleted_by: str = ""
    """The display name of the caller that deleted it, while it is tainted or in the trash."""

    @property
    def name(self) -> str:
        """Return the last segment of the path."""
        return self.path[:-1].rpartition("/")[2]

    @property
    def parent_id(self) -> str:
        """Return the ID of the parent namespace."""
        return self.ancestors[-1] if self.ancestors else ROOT_ID


decode_record: Final = msgspec.msgpack.Decoder(NamespaceRecord).decode


@dataclass(frozen=True, slots=True)
class NamespaceLineage:
    """A namespace and its ancestors, with the state that each request checks."""

    namespace: Namespace
    header: str
    """The path without its trailing slash, as in `X-Vault-Namespace`."""
    chain: tuple[Namespace, ...]
    """All namespaces from root down to this one, inclusive."""
    has_children: bool
    is_tainted: bool = False
    locked_path: str = ""
    """The path of the highest locked namespace in the chain, if any."""
    rate_limited: tuple[NamespaceRecord, ...] = ()
    """The namespaces in the chain that have a rate limit, from the bottom up."""


ROOT_LINEAGE: Final = NamespaceLineage(ROOT_NAMESPACE, "", (ROOT_NAMESPACE,), has_children=True)


def build_not_found_error() -> NotFound:
    """Return the error for a namespace that does not exist or is being deleted."""
    return NotFound("namespace not found")


def build_locked_error(lineage: NamespaceLineage) -> NamespaceLocked:
    """Return the error for a request to a locked namespace, in the words that Vault's clients match."""
    return NamespaceLocked(
        "API access to this namespace has been locked by an administrator - "
        f'"{lineage.locked_path}" must be unlocked to gain access.'
    )


class NamespaceStore:
    """Reads and writes the records. Lookups are cached until any record changes."""

    def __init__(self, barrier: Barrier) -> None:
        self._barrier = barrier
        self._scope = PrefixScope(barrier, PREFIX)
        self._records = self._scope.view("id/")
        self._generation = -1
        self._by_header: dict[str, NamespaceLineage | None] = {}
        self._by_id: dict[str, NamespaceLineage | None] = {}

    @property
    def has_ever_had_namespaces(self) -> bool:
        """Return whether the cluster has ever had a namespace."""
        return self._scope.generation(_GENERATION_NAME) != 0

    @property
    def needs_migration(self) -> bool:
        """Return whether the migration of the namespaces' old storage keys is not yet scheduled."""
        return not self._scope.generation(_MIGRATION_MARKER)

    def mark_migration_scheduled(self, tx: Transaction) -> None:
        """Record that no namespace waits for its migration to be scheduled."""
        self._scope.mark_changed(tx, _MIGRATION_MARKER)

    @property
    def records_view(self) -> StorageView:
        """Return the view of all records, by namespace ID."""
        return self._records

    def create_scope(self, namespace_id: str) -> Scope:
        """Return the part of the store that holds a namespace's data."""
        return self._barrier if namespace_id == ROOT_ID else self.create_tenant_scope(namespace_id)

    def create_tenant_scope(self, namespace_id: str) -> PrefixScope:
        """Return the part of the store that holds the data of a namespace other than root."""
        return PrefixScope(self._barrier, f"{NAMESPACE_PREFIX}{namespace_id}/")

    def get_child_names_view(self, parent_id: str) -> StorageView:
        """Return the view that maps the names of a namespace's children to their IDs."""
        return self._scope.view(f"name/{parent_id}/")

    # --- records

    def transaction(self) -> Transaction:
        """Create a transaction for the methods that take one."""
        return self._records.transaction()

    def get(self, namespace_id: str, tx: Transaction | None = None) -> NamespaceRecord | None:
        """Return a record by its ID, from the applied state or through `tx` if it is given."""
        return (self._records if tx is None else tx.for_view(self._records)).get_cached(namespace_id, decode_record)

    def get_child(self, parent_id: str, name: str, tx: Transaction | None = None) -> NamespaceRecord | None:
        """Return a child's record by its name, from the applied state or through `tx` if it is given."""
        if not is_valid_name(name):
            return None
        names = self.get_child_names_view(parent_id)
        child_id = (names if tx is None else tx.for_view(names)).get_cached(name, bytes.decode)
        return None if child_id is None else self.get(child_id, tx)

    def put(self, tx: Transaction, record: NamespaceRecord) -> None:
        """Store a record."""
        if not self.has_ever_had_namespaces and self.needs_migration:  # the first namespace has no older data
            self.mark_migration_scheduled(tx)
        tx.for_view(self._records).put(record.id, msgspec.msgpack.encode(record))
        tx.for_view(self.get_child_names_view(record.parent_id)).put(record.name, record.id.encode())
        self._scope.mark_changed(tx, _GENERATION_NAME)

    def delete(self, tx: Transaction, record: NamespaceRecord) -> None:
        """Delete a record, which frees its name."""
        tx.for_view(self._records).delete(record.id)
        tx.for_view(self.get_child_names_view(record.parent_id)).delete(record.name)
        self._scope.mark_changed(tx, _GENERATION_NAME)

    # --- lookups

    def resolve(self, header: str, path: str) -> tuple[NamespaceLineage, str]:
        """Return the namespace that a header and a path address, and the path within it. Raises NotFound.

        A mount and a child namespace never share a name, so the path leads into a child whenever one matches.
        """
        self._drop_stale_lookups()
        lineage = (self._by_header.get(header) or self._find_by_header(header)) if header else ROOT_LINEAGE
        while lineage is not None and lineage.has_children:
            name, slash, remainder = path.partition("/")
            is_candidate = slash and is_valid_name(name)
            child = self._find_by_header(lineage.namespace.path + name) if is_candidate else None
            if child is None:
                break
            lineage, path = child, remainder
        if lineage is None or lineage.is_tainted:
            raise build_not_found_error()
        return lineage, path

    def find_by_id(self, namespace_id: str) -> NamespaceLineage | None:
        """Return a namespace by its ID, even if it is being deleted."""
        if namespace_id == ROOT_ID:
            return ROOT_LINEAGE
        self._drop_stale_lookups()
        if namespace_id not in self._by_id:
            record = self.get(namespace_id)
            _cache_lookup(self._by_id, namespace_id, None if record is None else self._build_lineage(record))
        return self._by_id[namespace_id]

    def find_by_suffix(self, text: str) -> NamespaceLineage | None:
        """Return the namespace whose ID is the suffix of a token or lease ID; None if missing or being deleted."""
        namespace_id = parse_namespace_suffix(text)
        lineage = self.find_by_id(namespace_id) if namespace_id else None
        return None if lineage is None or lineage.is_tainted else lineage

    def find_tenant(self, key: str) -> str:
        """Return the top-level namespace that a storage key belongs to; "" for the root namespace."""
        if not key.startswith(NAMESPACE_PREFIX):
            return ""
        namespace_id = key[len(NAMESPACE_PREFIX) :].partition("/")[0]
        lineage = self.find_by_id(namespace_id)
        return namespace_id if lineage is None else lineage.namespace.tenant

    def _drop_stale_lookups(self) -> None:
        generation = self._scope.generation(_GENERATION_NAME)
        if generation != self._generation:
            self._generation, self._by_header, self._by_id = generation, {}, {}

    def _find_by_header(self, header: str) -> NamespaceLineage | None:
        if header in self._by_header:
            return self._by_header[header]
        namespace_id = ROOT_ID
        for name in header.split("/"):
            record = self.get_child(namespace_id, name)
            if record is None:
                lineage = None
                break
            namespace_id = record.id
        else:
            lineage = self.find_by_id(namespace_id)
        if len(header) <= PATH_CHARACTERS_MAX:
            _cache_lookup(self._by_header, header, lineage)
        return lineage

    def _build_lineage(self, record: NamespaceRecord) -> NamespaceLineage | None:
        parent = self.find_by_id(record.parent_id)
        if parent is None:
            return None
        namespace = Namespace(record.id, record.path)
        has_rate = record.limits is not None and record.limits.rate > 0
        return NamespaceLineage(
            namespace,
            header=record.path[:-1],
            chain=(*parent.chain, namespace),
            has_children=bool(self.get_child_names_view(record.id).list_page(limit=1)),
            is_tainted=record.tainted,
            locked_path=parent.locked_path or ("" if record.lock is None else record.path),
            rate_limited=(record, *parent.rate_limited) if has_rate else parent.rate_limited,
        )


def _cache_lookup(cache: dict[str, NamespaceLineage | None], key: str, lineage: NamespaceLineage | None) -> None:
    if len(cache) >= CACHED_LOOKUPS_MAX:
        cache.clear()
    cache[key] = lineage
