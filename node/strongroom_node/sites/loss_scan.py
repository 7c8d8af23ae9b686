"""Build the loss report, which lists the changes in the log entries that the new primary never received.

This runs on a fenced site: a former primary that has learned that another site was promoted. `operator recover`
uses it for the log entries after the time that it recovers.
"""

import asyncio
import re
from collections import defaultdict
from typing import Final

from msgspec.structs import replace

from strongroom_cluster.errors import LogTruncated
from strongroom_cluster.shipping.local_keys import is_replicated_key, merge_replicated_operations
from strongroom_cluster.shipping.timelines import Position
from strongroom_node.core.approvals.records import decode_pending
from strongroom_node.core.approvals.store import build_record_key, parse_index_key, parse_record_key
from strongroom_node.identity.keys import ENTITY_OFFBOARDED
from strongroom_node.identity.offboarding import decode_offboarding
from strongroom_node.lease_index.index import DUE_IMMEDIATELY, parse_due_key
from strongroom_node.lease_index.keys import LEASE_DUE_PREFIX, LEASE_ID_PREFIX
from strongroom_node.lease_index.lease import Lease, decode_lease
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sites.context import SiteContext
from strongroom_node.sites.loss_report import (
    LossReport,
    LostCertificateRevocation,
    LostChange,
    LostCRL,
    LostIssuerRevocation,
    LostRevocations,
)
from strongroom_node.sites.object_names import APIPathResolver, split_namespace
from strongroom_node.tokens.keys import TOKEN_ID_PREFIX, TOKEN_PARENT_PREFIX
from strongroom_node.tokens.record import decode_entry
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.entry import FLAGS_OFFSET, read_record_index
lazy from strongroom_node.engines.pki import lost_writes

_READ_BYTES_MAX: Final = 256 << 10
_ENGINE_KEY: Final = re.compile("logical/(?P<mount_uuid>[^/]+)/(?P<key>.+)")
_OFFBOARDING_KEY: Final = re.compile(f"identity/{ENTITY_OFFBOARDED}(.+)")
_SLICE_KEYS: Final = 500
"""Keys processed between yields to the event loop. Like one read of the log, a slice takes a few milliseconds."""


class ChangedKeys:
    """The replicated storage keys that a part of the log changed.

    `payloads` has the last encrypted value of each request that needs approval, certificate revocation, issuer, CRL
    and offboarding, because these matter even if a later entry deleted them.
    """

    def __init__(self) -> None:
        self.keys: dict[bytes, None] = {}
        self.payloads: dict[bytes, bytes] = {}

    def add_command(self, command: bytes) -> None:
        """Add the keys that a log command changes. Raises CommandInvalid."""
        for key, payload in merge_replicated_operations([command]):
            self.keys[key] = None
            if payload is not None and _is_retained(split_namespace(key.decode())[1]):
                self.payloads[key] = payload

    def read_last_value(self, barrier: Barrier, key: bytes) -> bytes | None:
        """Return a key's plaintext from `payloads`, or else from the store."""
        payload = self.payloads.get(key)
        return barrier.read(key) if payload is None else barrier.open(key, bytes(FLAGS_OFFSET) + payload)


def _is_retained(key: str) -> bool:
    if match := _ENGINE_KEY.fullmatch(key):
        return lost_writes.is_exported(match["key"])
    return bool(parse_record_key(key) or _OFFBOARDING_KEY.fullmatch(key))


async def build_loss_report(context: SiteContext, last_surviving: Position | None) -> LossReport:
    """List what this site changed after `last_surviving`, the last log position that the new primary also has.

    If the log is truncated, the report lacks deletions.
    """
    if last_surviving is None:
        return LossReport(id=random_uuid(), is_exact=False)
    await import_in_thread("strongroom_node.engines.pki.lost_writes")
    try:
        changed = await _read_changed_keys(context, last_surviving)
        is_exact = True
    except LogTruncated:
        changed = await _scan_written_keys(context, last_surviving.index)
        is_exact = False
    report = await describe_lost_changes(context.namespaces, changed)
    return replace(report, id=random_uuid(), is_exact=is_exact, last_index=last_surviving.index)


async def describe_lost_changes(tree: NamespaceTree, changed: ChangedKeys) -> LossReport:
    """List the changed objects and the revocations. `tree` must have the state after the changes."""
    path_resolver = APIPathResolver(tree)
    revocations = _RevocationCollector(tree, path_resolver, changed)
    changes: dict[str, LostChange] = {}
    async for key in iter_time_sliced(changed.keys):
        is_deleted = tree.node.barrier.backend.get(key) is None
        change = path_resolver.describe(key.decode(), is_deleted=is_deleted)
        if change is not None and not change.is_api_path and parse_index_key(split_namespace(change.path)[1]):
            change = _describe_finished_request(tree, path_resolver, change, changed)
        # A KV upgrade moves a secret to a new storage key. Deleting the old key must not hide the write to that path.
        if change is not None and not (is_deleted and change.path in changes):
            changes[change.path] = change
        revocations.add(key, is_deleted=is_deleted)
    lost_revocations = await revocations.finish()
    lineages = map(tree.store.find_by_id, lost_revocations)
    return LossReport(
        changes=[changes[path] for path in sorted(changes)],
        revocations=lost_revocations,
        namespace_paths={lineage.namespace.id: lineage.namespace.path for lineage in lineages if lineage is not None},
    )


def _describe_finished_request(
    tree: NamespaceTree, path_resolver: APIPathResolver, change: LostChange, changed: ChangedKeys
) -> LostChange | None:
    """Identify the request of an index entry from the log, because this site has deleted the request.

    If the log lacks it too, return the change as it is: the new primary has the request, and identifies it.
    """
    namespace_id, index_key = split_namespace(change.path)
    record_key = (change.path.removesuffix(index_key) + build_record_key(parse_index_key(index_key))).encode()
    if record_key not in changed.keys:
        return None  # the entry was already obsolete
    if record_key not in changed.payloads or tree.store.find_by_id(namespace_id) is None:
        return change
    pending = decode_pending(changed.read_last_value(tree.node.barrier, record_key) or b"")
    return path_resolver.describe_request(namespace_id, pending, is_deleted=True)


async def _read_changed_keys(context: SiteContext, last_surviving: Position) -> ChangedKeys:
    """Return the replicated storage keys that log entries after `last_surviving` changed. Raises LogTruncated."""
    history = context.history
    index = last_surviving.index
    if not await context.has_position(last_surviving):
        raise LogTruncated("the log has a different entry at the last surviving index")
    changed = ChangedKeys()
    while entries := await history.read_after(index, _READ_BYTES_MAX):
        for entry in entries:
            changed.add_command(entry.command or b"")
        index = entries[-1].log_index
        await asyncio.sleep(0)
    return changed


async def _scan_written_keys(context: SiteContext, after: int) -> ChangedKeys:
    """Return the replicated storage keys whose records were last changed after the log index `after`."""
    changed = ChangedKeys()
    start = b"\x01"
    while records := context.barrier.backend.scan_records(start)(_SLICE_KEYS):
        changed.keys.update(
            (key, None) for key, record in records if is_replicated_key(key) and read_record_index(record) > after
        )
        start = records[-1][0] + b"\x00"
        await asyncio.sleep(0)
    return changed


class _RevocationCollector:
    """Derives the lost revocations, denials and leases from the changed keys."""

    def __init__(self, tree: NamespaceTree, path_resolver: APIPathResolver, changed: ChangedKeys) -> None:
        self._path_resolver = path_resolver
        self._barrier = tree.node.barrier
        self._now = tree.node.now()
        self._namespaces = tree
        self._changed = changed
        self._engine_keys: list[bytes] = []
        self._lease_ids: set[bytes] = set()
        self._revocations: defaultdict[str, LostRevocations] = defaultdict(LostRevocations)
        self._tokens_revoked_without_children: set[str] = set()
        self._token_expiry_times: dict[str, float] = {}  # for each token, the latest expiry in the log

    def add(self, full_key: bytes, *, is_deleted: bool) -> None:
        namespace_id, key = split_namespace(full_key.decode())
        if key.startswith(TOKEN_ID_PREFIX):
            if is_deleted or decode_entry(self._barrier.read(full_key) or b"").revoked:
                self._revocations[namespace_id].tokens.append(key.removeprefix(TOKEN_ID_PREFIX))
        elif key.startswith(TOKEN_PARENT_PREFIX) and is_deleted:
            parent, _, child = key.removeprefix(TOKEN_PARENT_PREFIX).partition("/")
            stored = self._barrier.read(full_key.removesuffix(key.encode()) + (TOKEN_ID_PREFIX + child).encode())
            if stored is not None and not decode_entry(stored).revoked:
                self._tokens_revoked_without_children.add(parent)
        elif key.startswith(LEASE_DUE_PREFIX):
            due_at, lease_id = parse_due_key(key.removeprefix(LEASE_DUE_PREFIX))
            token = lease_id.rpartition("/")[2].partition(".")[0]
            self._token_expiry_times[token] = max(due_at, self._token_expiry_times.get(token, 0.0))
        elif key.startswith(LEASE_ID_PREFIX):
            stored = self._barrier.read(full_key)
            if stored is None:
                self._revocations[namespace_id].lease_ids.append(key.removeprefix(LEASE_ID_PREFIX))
            elif not (lease := decode_lease(stored)).is_token:
                self._lease_ids.add(lease.id.encode())
                self._revocations[namespace_id].leases.append(stored)
                self._revocations[namespace_id].accounts.append(self._describe_account(namespace_id, lease))
        elif key.startswith("logical/"):
            self._add_engine_record(full_key, is_deleted=is_deleted)
        else:
            self._add_denial(namespace_id, parse_record_key(key))
            self._add_offboarding(full_key)

    def _add_offboarding(self, full_key: bytes) -> None:
        namespace_id, key = split_namespace(full_key.decode())
        match = _OFFBOARDING_KEY.fullmatch(key)
        if match and (stored := self._changed.read_last_value(self._barrier, full_key)) is not None:
            self._revocations[namespace_id].offboardings.append((match[1], decode_offboarding(stored)))

    def _add_engine_record(self, full_key: bytes, *, is_deleted: bool) -> None:
        if not is_deleted:
            self._engine_keys.append(full_key)
        namespace_id, key = split_namespace(full_key.decode())
        if match := _ENGINE_KEY.fullmatch(key):
            self._add_pki_write(namespace_id, full_key.removesuffix(match["key"].encode()), *match.groups())

    def _add_pki_write(self, namespace_id: str, mount_prefix: bytes, mount_uuid: str, key: str) -> None:
        writes = lost_writes.export_write(
            lambda name: self._changed.read_last_value(self._barrier, mount_prefix + name.encode()), key
        )
        if writes is not None:
            revocations = self._revocations[namespace_id]
            revocations.certificates += [LostCertificateRevocation(mount_uuid, *each) for each in writes.certificates]
            revocations.issuers += [LostIssuerRevocation(mount_uuid, *each) for each in writes.issuers]
            revocations.crls += [LostCRL(mount_uuid, *each) for each in writes.crls]

    def _add_denial(self, namespace_id: str, token_key: str) -> None:
        pending = self._path_resolver.find_request(namespace_id, token_key) if token_key else None
        if pending is not None and pending.denial is not None:
            self._revocations[namespace_id].denials.append((token_key, pending.denial))
            self._revocations[namespace_id].tokens.append(token_key)

    def _describe_account(self, namespace_id: str, lease: Lease) -> str:
        if self._namespaces.store.find_by_id(namespace_id) is None:
            return ""
        return self._namespaces.open(namespace_id).components.secrets.describe_account(lease)

    async def _collect_reservations(self) -> None:
        """Collect the reservations: engine records that map the name of an external object to a lost lease's ID.

        The new primary needs them, because an engine deletes an object only if such a record assigns it to the lease.
        """
        async for full_key in iter_time_sliced(self._engine_keys if self._lease_ids else ()):
            if (value := self._barrier.read(full_key)) is not None and value in self._lease_ids:
                namespace_id, key = split_namespace(full_key.decode())
                self._revocations[namespace_id].reservations.append((key, value.decode()))

    async def finish(self) -> dict[str, LostRevocations]:
        await self._collect_reservations()
        for revocations in self._revocations.values():
            deleted = revocations.tokens
            revocations.tokens = []
            for token in deleted:
                if DUE_IMMEDIATELY < self._token_expiry_times.get(token, 0.0) <= self._now:
                    revocations.expired_tokens.append(token)
                else:
                    (
                        revocations.tokens_revoked_without_children
                        if token in self._tokens_revoked_without_children
                        else revocations.tokens
                    ).append(token)
        return dict(self._revocations)
