"""Derive a loss report from two states, where a failover or a recovery derives it from the log between them.

Its replay revokes the tokens, certificates and issuers that are revoked now, and the leases that only one state has.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Final

from strongroom_node.core.mounts.table import MountTable
from strongroom_node.identity.keys import ENTITY_OFFBOARDED
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.restore.comparison import Comparison, NamespaceComparison
from strongroom_node.restore.decisions import is_served, iter_changed_namespaces
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sites.loss_report import LossReport, LostRevocations
from strongroom_node.sites.loss_scan import collect_revocations
from strongroom_node.tokens.record import KEEP_LEASES, decode_entry, is_alive
from strongroom_storage.entry import NAMESPACE_PREFIX

_CRL_PREFIX: Final = "list/"
_PKI_PREFIXES: Final = ("revoked/", "issuer/", _CRL_PREFIX)

_TYPES_WITHOUT_RESERVATIONS: Final = frozenset({"kv", "transit", "pki"})
"""The engines that hold most of a store's records. Their leases need none of them to be revoked."""

LATER_MOUNTS_TIMEOUT_SECONDS: Final = 60.0
"""How long a restore waits for the external systems of the mounts that it removes."""


async def find_revocations(restored: NamespaceTree, current: NamespaceTree, records: Comparison) -> LossReport:
    """Return what the restored state must revoke, and count it."""
    keys: list[bytes] = []
    tokens: dict[str, list[str]] = {}
    async for namespace in iter_changed_namespaces(restored, current, records):
        namespace_id = namespace.restored.namespace.id
        tokens[namespace_id] = await _list_ended_tokens(namespace, is_served=is_served(current, namespace_id))
        keys += await _list_differing_keys(namespace.records, "lease/id/")
        keys += await _list_differing_keys(namespace.records, f"identity/{ENTITY_OFFBOARDED}")
        async for comparison in iter_time_sliced(namespace.iter_mounts()):
            mount = comparison.mount
            has_reservations = not mount.is_auth and mount.type not in _TYPES_WITHOUT_RESERVATIONS
            for start in _PKI_PREFIXES if mount.type == "pki" else ("",) if has_reservations else ():
                keys += await _list_differing_keys(comparison.records, start)
    paths = {}
    async for namespace_id in iter_time_sliced(current.store.records_view.list_page("")):
        if (lineage := current.store.find_by_id(namespace_id)) is not None:
            paths[namespace_id] = lineage.namespace.path
        if not is_served(restored, namespace_id):
            keys += await _list_differing_keys(records.narrow(f"{NAMESPACE_PREFIX}{namespace_id}/"), "lease/id/")
    revocations = await collect_revocations(current, keys)
    for namespace_id, token_keys in tokens.items():
        revocations.setdefault(namespace_id, LostRevocations()).tokens = token_keys
    records.counts["revoked certificates"] += sum(len(each.certificates) for each in revocations.values())
    return LossReport(revocations=revocations, namespace_paths=paths)


async def find_crl_numbers(restored: NamespaceTree, current: NamespaceTree, records: Comparison) -> LossReport:
    """Return only the CRLs that clients may have, whose numbers the restored state must exceed."""
    keys: list[bytes] = []
    async for namespace in iter_changed_namespaces(restored, current, records):
        async for comparison in iter_time_sliced(namespace.iter_mounts()):
            if comparison.mount.type == "pki":
                keys += await _list_differing_keys(comparison.records, _CRL_PREFIX)
    return LossReport(revocations=await collect_revocations(current, keys))


async def _list_differing_keys(records: Comparison, start: str) -> list[bytes]:
    return [(records.prefix + difference.key).encode() async for difference in records.iter_differences(start)]


async def _list_ended_tokens(namespace: NamespaceComparison, *, is_served: bool) -> list[str]:
    """Return the restored tokens that are gone now, for whatever reason, or that are being revoked."""
    entries = namespace.records.narrow("token/id/")
    now = namespace.restored.now()
    keys = []
    async for key in _iter_candidates(entries, is_served=is_served):
        entry = decode_entry(entries.restored.get(key) or b"")  # `update_tokens_and_leases` has copied `revoked`
        is_revoked = entry.revoked not in {"", KEEP_LEASES}  # a tombstone's task removes those that keep their leases
        if is_revoked or not (is_served and entries.current.get_modify_index(key)):
            keys.append(key)
            entries.counts["revoked tokens"] += bool(entry.accessor) and is_alive(entry, now)
    return keys


async def _iter_candidates(entries: Comparison, *, is_served: bool) -> AsyncIterator[str]:
    if is_served:
        async for difference in entries.iter_differences():
            if difference.restored:
                yield difference.key
    else:  # a deleted namespace's tokens have ended, even if they are still stored
        async for key in iter_time_sliced(entries.restored.list_page("")):
            yield key


async def revoke_leases_of_later_mounts(restored: NamespaceTree, current: NamespaceTree) -> None:
    """Revoke the leases of the secrets engines that the snapshot lacks, while those can still reach their systems.

    The loss report lists the leases that remain after an error or the timeout.
    """
    limits = current.root.components.mounts.default_limits
    with suppress(TimeoutError):
        async with asyncio.timeout(LATER_MOUNTS_TIMEOUT_SECONDS):
            async for namespace_id in iter_time_sliced([ROOT_ID, *current.store.records_view.list_page("")]):
                if not is_served(current, namespace_id):
                    continue
                restored_mounts = MountTable(restored.store.create_scope(namespace_id), limits)
                for mount in MountTable(current.store.create_scope(namespace_id), limits).all().values():
                    is_kept = is_served(restored, namespace_id) and restored_mounts.get_by_accessor(mount.accessor)
                    if not (mount.is_auth or is_kept):
                        with suppress(RequestError, OSError), current.keep_open(namespace_id) as runtime:
                            if runtime.components.secrets.has_external_secrets(mount):
                                await runtime.components.leases.revoke_prefix(mount.path)
