"""Sends all synced secrets again after a restore, because destinations may hold values that the snapshot lacks."""

from typing import TYPE_CHECKING, Final

from strongroom_node.sdk.errors import NotFound
from strongroom_node.sync.store import PREFIX, SyncStore

if TYPE_CHECKING:
    from strongroom_node.namespaces.tree import NamespaceTree

RESEND_WINDOW_SECONDS: Final = 3600.0
"""A node resends the secrets if it becomes active within this time after a restore replaced its store.

The window is long so that operators have time to unseal the node manually.
"""


async def resend_synced_secrets(tree: NamespaceTree) -> None:
    """Queue all secrets of every sync destination (a forced resync). Only namespaces with a destination are opened."""
    descendants = tree.root.descendants
    await _start_resyncs(tree.root.components.sync)
    async for record in descendants.iter_descendants():
        if tree.store.create_scope(record.id).view(PREFIX).walk("destinations", limit=1):
            try:
                with descendants.keep_open(record.id) as components:
                    await _start_resyncs(components.sync)
            except NotFound:
                continue  # it is being deleted


async def _start_resyncs(store: SyncStore) -> None:
    for key in store.list_destinations():
        with store.view.transaction() as tx:
            if (destination := store.get_destination(key, tx)) is not None:
                store.start_resync(tx, destination, is_forced=True)
        await tx.commit()
