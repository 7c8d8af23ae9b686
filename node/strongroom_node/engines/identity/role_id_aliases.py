"""Move the index entries of AppRole aliases to keyed hashes, also for the roles that never log in again."""

from typing import Final

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.identity import alias_index, entities, keys
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_storage.view import StorageView

_PAGE_SIZE: Final = 64
"""Entries per transaction; a few milliseconds of work."""


async def rehash_role_id_aliases(engine: IdentityEngine) -> None:
    """Move the entries from before storage format 7 in every AppRole mount."""
    view = engine.store.view
    async for directory in iter_time_sliced(view.list_page(keys.ALIAS_NAME)):
        mount = engine.find_mount(directory.removesuffix("/"))
        if mount is not None and mount.type == "approle":
            await _rehash_mount(view, mount.accessor)


async def _rehash_mount(view: StorageView, accessor: str) -> None:
    after = ""
    while names := alias_index.list_unkeyed_names(view, accessor, after, _PAGE_SIZE):
        with view.transaction() as tx:
            for entry in filter(None, (tx.get(f"{keys.ALIAS_NAME}{accessor}/{name}") for name in names)):
                alias_id, entity_id = keys.unpack_pair(entry)
                entity = entities.get(tx, entity_id)
                for alias in () if entity is None else entity.aliases:
                    if alias.id == alias_id:
                        alias_index.put_entry(tx, alias)
        await tx.commit()
        after = names[-1]
