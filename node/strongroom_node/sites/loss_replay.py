"""Act on a loss report at the new primary: repeat lost revocations and denials, and revoke lost leases. Idempotent.

A *loss report* lists the writes that the old primary acknowledged and that the new primary lacks. A *lost lease* is a
lease that such a write created or changed.
"""

from collections import defaultdict
from collections.abc import Iterator
from itertools import chain, islice, repeat

import structlog
from msgspec.structs import replace

from strongroom_node.core.components import Components
from strongroom_node.lease_index.index import DUE_IMMEDIATELY, PAGE_SIZE, LeaseIndex
from strongroom_node.lease_index.lease import Lease, decode_lease
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sites.loss_report import LossReport, LostChange, LostRevocations, UnrevokedLease
from strongroom_node.sites.object_names import APIPathResolver
lazy from strongroom_node.engines.pki import lost_writes

_log = structlog.get_logger("replication")


async def replay_lost_revocations(tree: NamespaceTree, report: LossReport) -> LossReport:
    """Revoke what the report lists. Return the report without revocations, and with API paths resolved on this site."""
    changes = await _resolve_changes(APIPathResolver(tree), report)  # before the revocations delete any request
    unrevoked: list[UnrevokedLease] = []
    for namespace_id, revocations in report.revocations.items():
        lineage = tree.store.find_by_id(namespace_id)
        if lineage is not None and not lineage.is_tainted:
            with tree.keep_open(namespace_id) as runtime:
                await _repeat_denials(runtime.components, revocations)
                for entity_id, record in revocations.offboardings:
                    await runtime.components.offboarding.repeat(entity_id, record)
                await _revoke_tokens(runtime.components, revocations)
                await _revoke_issuers_and_certificates(runtime.components, revocations)
                unrevoked += await _revoke_leases(runtime.components, revocations)
        else:
            path = report.namespace_paths.get(namespace_id, f"{namespace_id}/")
            unrevoked += [
                _describe_lease(path, *lost_lease) async for lost_lease in iter_time_sliced(_iter_leases(revocations))
            ]
    async for lease in iter_time_sliced(unrevoked):
        _log.warning(
            "cannot revoke a lease lost in a failover because its mount is missing",
            lease_id=lease.lease_id,
            account=lease.account,
        )
    return replace(
        report,
        changes=changes,
        revocations={},
        namespace_paths={},
        unrevoked=unrevoked,
    )


async def _resolve_changes(path_resolver: APIPathResolver, report: LossReport) -> list[LostChange]:
    """Return the changes with this site's API paths, and with the requests that only this site can still identify."""
    changes: dict[str, LostChange] = {}
    async for change in iter_time_sliced(report.changes):
        resolved_change = (
            change if change.is_api_path else path_resolver.describe(change.path, is_deleted=change.is_deleted)
        )
        if resolved_change is not None:
            changes[resolved_change.path] = resolved_change
    for namespace_id, revocations in report.revocations.items():
        async for key in iter_time_sliced(_list_revoked_tokens(revocations)):
            if (pending := path_resolver.find_request(namespace_id, key)) is not None:
                change = path_resolver.describe_request(namespace_id, pending, is_deleted=True)
                changes[change.path] = change
    return [changes[path] for path in sorted(changes)]


def _list_revoked_tokens(revocations: LostRevocations) -> list[str]:
    """Return the tokens to revoke. A denied request keeps its token, so that the requester can read the reason."""
    denied_tokens = {key for key, _ in revocations.denials}
    return [key for key in revocations.tokens if key not in denied_tokens]


async def _repeat_denials(components: Components, revocations: LostRevocations) -> None:
    approvals = components.approvals
    async for key, denier in iter_time_sliced(revocations.denials):
        with approvals.store.view.transaction() as tx:
            if (pending := approvals.store.get_in_transaction(tx, key)) is not None:
                approvals.deny_in_transaction(tx, pending, denier)
        await tx.commit()


async def _revoke_tokens(components: Components, revocations: LostRevocations) -> None:
    """Revoke the tokens, except those that the old primary may have deleted only because an ancestor expired."""
    expired = frozenset(revocations.expired_tokens)

    def was_revoked(key: str) -> bool:
        entry = components.tokens.get_stored(key)
        is_stored = entry is not None
        while expired and entry is not None and entry.parent and entry.parent not in expired:
            entry = components.tokens.get_stored(entry.parent)
        return is_stored and (not expired or entry is None or not entry.parent)

    async for key in iter_time_sliced(revocations.tokens_revoked_without_children):
        if was_revoked(key):
            await components.tokens.revoke_orphan(key)
    tokens = _list_revoked_tokens(revocations)
    await components.tokens.revoke(*[key async for key in iter_time_sliced(tokens) if was_revoked(key)])


async def _revoke_issuers_and_certificates(components: Components, revocations: LostRevocations) -> None:
    for mount in list(components.mounts.all().values()):
        exported = [
            (lost.serial, lost.revocation, lost.certificate)
            for lost in revocations.certificates
            if lost.mount_uuid == mount.uuid
        ]
        issuers = [(lost.issuer_id, lost.revoked_at) for lost in revocations.issuers if lost.mount_uuid == mount.uuid]
        crls = [(lost.ca_id, lost.number) for lost in revocations.crls if lost.mount_uuid == mount.uuid]
        if (exported or issuers or crls) and mount.type == "pki" and not (mount.tainted or mount.is_external):
            engine = components.router.get_route(mount).engine
            await lost_writes.repeat_writes(engine, lost_writes.LostWrites(exported, issuers, crls))


async def _revoke_leases(components: Components, revocations: LostRevocations) -> list[UnrevokedLease]:
    """Schedule the revocation of the lost leases, and of the leases that the old primary revoked.

    Return the lost leases whose mount this site lacks.
    """
    revoked = [
        lease_id
        async for lease_id in iter_time_sliced(revocations.lease_ids)
        if (lease := components.leases.get_stored(lease_id)) is not None and not lease.is_token
    ]
    await components.leases.schedule_revocation(*revoked)
    # A reservation is an engine record that ties an external object's name to a lease. The engine deletes only
    # reserved objects, so the reservations are restored together with their leases.
    reserved_keys: defaultdict[str, list[str]] = defaultdict(list)
    async for key, lease_id in iter_time_sliced(revocations.reservations):
        reserved_keys[lease_id].append(key)
    index = LeaseIndex(components.scope)
    leases = _iter_leases(revocations)
    unrevoked = []
    while page := list(islice(leases, PAGE_SIZE)):
        with index.view.transaction() as tx:
            for lease, account in page:
                if tx.get("id/" + lease.id) is not None:
                    continue
                mount = components.mounts.get_by_accessor(lease.mount_accessor)
                if mount is None or mount.tainted:
                    unrevoked.append(_describe_lease(components.namespace.path, lease, account))
                    continue
                due_lease = replace(
                    lease, token="", expire_time=components.now(), due=DUE_IMMEDIATELY, is_revocation_postponed=False
                )
                index.put(tx, replace(due_lease, is_irrevocable=False, attempts=0), None)
                engine_tx = tx.for_view(components.scope.view(mount.storage_prefix))
                for key in reserved_keys.get(lease.id, ()):
                    name = key.removeprefix(mount.storage_prefix)
                    if name != key and engine_tx.get(name) is None:  # never overwrite another lease's reservation
                        engine_tx.put(name, lease.id.encode())
        await tx.commit()
    components.expiration.wake()
    return unrevoked


def _iter_leases(revocations: LostRevocations) -> Iterator[tuple[Lease, str]]:
    """Yield the lost leases, each with the name of its account in the external system, or ""."""
    return zip(map(decode_lease, revocations.leases), chain(revocations.accounts, repeat("")), strict=False)


def _describe_lease(namespace_path: str, lease: Lease, account: str) -> UnrevokedLease:
    return UnrevokedLease(namespace_path + lease.id, namespace_path + lease.mount, account)
