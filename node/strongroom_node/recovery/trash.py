"""Repeat the later revocations in what is in the recovered state's trash, but was brought back and used since.

Otherwise a second undo would revive what was revoked after the first. Only a served mount or namespace can be changed,
so these leave the trash while the revocations are repeated, under paths that are certainly free.
"""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from msgspec.structs import replace

from strongroom_node.core.mounts.table import MountTable
from strongroom_node.core.mounts.trash import TrashedMount
from strongroom_node.namespaces.tokens import revoke_batch_tokens
from strongroom_node.namespaces.trash import TrashedNamespace
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.restore.contents import open_mount_table
from strongroom_node.sites.loss_replay import replay_lost_revocations
from strongroom_node.sites.loss_report import LossReport


async def replay_in_trash(restored: NamespaceTree, current: NamespaceTree, losses: LossReport) -> None:
    """Replay a report in the trash, but not its lost leases, which nothing would revoke there."""
    async with AsyncExitStack() as stack:
        namespace_entries = await _list_reused_namespaces(restored, current)
        for entry in namespace_entries:
            await stack.enter_async_context(_serve_namespace(restored, entry))
        mount_entries = [
            (namespace_id, mount_entry)
            for namespace_id in losses.revocations
            if restored.store.find_by_id(namespace_id) is not None
            for mount_entry in _list_reused_mounts(
                *(open_mount_table(tree, namespace_id) for tree in (restored, current))
            )
        ]
        for namespace_id, mount_entry in mount_entries:
            await stack.enter_async_context(_serve_mount(restored, namespace_id, mount_entry))
        if namespace_entries or mount_entries:
            revocations = {key: replace(each, leases=[], accounts=[]) for key, each in losses.revocations.items()}
            await replay_lost_revocations(restored, LossReport(revocations=revocations))


async def _list_reused_namespaces(restored: NamespaceTree, current: NamespaceTree) -> list[TrashedNamespace]:
    """Return the entries whose namespaces exist now or were deleted again, parents first."""
    current_entries = {entry.record.id: entry async for entry in current.trash.iter_entries() if entry.expires_at}
    entries = [
        entry
        async for entry in restored.trash.iter_entries()
        if entry.expires_at
        and (current.store.get(entry.record.id) or current_entries.get(entry.record.id, entry) != entry)
    ]
    return sorted(entries, key=lambda entry: len(entry.record.ancestors))


def _list_reused_mounts(restored: MountTable, current: MountTable) -> list[TrashedMount]:
    """Return the entries whose mounts exist now or were disabled again."""
    current_entries = {entry.mount.accessor: entry for entry in current.trash.list_entries() if entry.expires_at}
    return [
        entry
        for entry in restored.trash.list_entries()
        if entry.expires_at
        and (current.get_by_accessor(entry.mount.accessor) or current_entries.get(entry.mount.accessor, entry) != entry)
    ]


@asynccontextmanager
async def _serve_namespace(tree: NamespaceTree, entry: TrashedNamespace) -> AsyncIterator[None]:
    with tree.store.transaction() as tx:
        tree.trash.restore(tx, entry, f"*{entry.record.id}/")
    yield
    record = tree.store.get(entry.record.id) or entry.record
    with tree.store.transaction() as tx:
        revoke_batch_tokens(tx, tree.store.create_scope(record.id))
    with tree.store.transaction() as tx:  # the ledger rejects a write to a namespace together with its move
        tree.trash.move(tx, record, replace(entry, record=replace(record, path=entry.record.path)))
    tree.evict(record.id)


@asynccontextmanager
async def _serve_mount(tree: NamespaceTree, namespace_id: str, entry: TrashedMount) -> AsyncIterator[None]:
    mount = replace(entry.mount, path=f"{'auth/' if entry.mount.is_auth else ''}{entry.mount.uuid}/")
    with tree.keep_open(namespace_id) as runtime:
        components = runtime.components
        await components.mounts.restore(entry, mount)
        if mount.is_auth:
            await components.identity.restore_mount_aliases(mount)
        yield
        if mount.is_auth:
            await components.identity.delete_mount_aliases(mount)
        await components.mounts.move_to_trash(mount, entry)
