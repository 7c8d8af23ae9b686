"""Delete the aliases of an auth method that is disabled, and add them again when it is restored from the trash.

Without its aliases, a restored method would give each user a new entity: one without their groups, and not disabled.
`backup` is a view below the mount's own prefix, so that erasing the mount erases it too. It holds each alias at
`entity/<owner id>/<alias id>` or `group/<owner id>/<alias id>`. Release 0.10.0 left out the owner.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec import msgpack
from msgspec.structs import replace

from strongroom_node.identity import entities, groups, keys
from strongroom_node.identity.records import Alias, Entity, encode
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

BATCH_SIZE: Final = 100
"""The aliases per transaction. Each rewrites its entity or group, so a batch takes about 10 ms."""

BACKUP_PREFIX: Final = ".trashed-aliases/"
ENTITY_ALIAS_PREFIX: Final = BACKUP_PREFIX + "entity/"

decode_alias: Final = msgpack.Decoder(Alias).decode

type AliasFilter = Callable[[Transaction, Entity, Alias], bool]


async def delete_aliases(
    view: StorageView, accessor: str, backup: StorageView, now: int, *, is_obsolete: AliasFilter | None = None
) -> None:
    """Move a mount's aliases from the view `identity/` to `backup`, or drop obsolete ones. Their owners remain."""
    kinds: tuple[tuple[str, str, Callable[[Transaction, str, str, int], Alias | None]], ...] = (
        ("entity", f"{keys.ALIAS_NAME}{accessor}/", partial(_delete_entity_alias, is_obsolete=is_obsolete)),
        ("group", f"{keys.GROUP_ALIAS_NAME}{accessor}/", _delete_group_alias),
    )
    for kind, index, delete_alias in kinds:
        has_more = True
        while has_more:
            with view.transaction() as tx:
                names = tx.list_page(index, limit=BATCH_SIZE)
                has_more = len(names) == BATCH_SIZE
                for name in names:
                    alias_id, owner_id = keys.unpack_pair(tx.get(index + name) or b"")
                    tx.delete(index + name)
                    if (alias := delete_alias(tx, owner_id, alias_id, now)) is not None:
                        tx.for_view(backup).put(f"{kind}/{owner_id}/{alias.id}", encode(alias))
            await tx.commit()


def _delete_entity_alias(
    tx: Transaction, entity_id: str, alias_id: str, now: int, *, is_obsolete: AliasFilter | None
) -> Alias | None:
    if (entity := entities.get(tx, entity_id)) is None:
        return None
    entities.remove_alias(tx, entity, alias_id, now)
    alias = next((alias for alias in entity.aliases if alias.id == alias_id), None)
    return None if alias is None or (is_obsolete is not None and is_obsolete(tx, entity, alias)) else alias


def _delete_group_alias(tx: Transaction, group_id: str, _alias_id: str, now: int) -> Alias | None:
    if (group := groups.get(tx, group_id)) is None:
        return None
    groups.put(tx, group, replace(group, alias=None, updated=now))
    return group.alias


def list_aliases(backup_tx: Transaction, entity: Entity) -> list[Alias]:
    """Return the aliases in a backup that belong to an entity, or to one that was merged into it."""
    entity_ids = (entity.id, *entity.merged_ids)
    has_owners = all("/" in name for name in backup_tx.walk("entity/", limit=1))
    directories = [f"entity/{entity_id}/" for entity_id in entity_ids] if has_owners else ["entity/"]
    aliases = [decode_alias(backup_tx.get(each + name) or b"") for each in directories for name in backup_tx.walk(each)]
    return [alias for alias in aliases if alias.owner in entity_ids]


async def restore_aliases(view: StorageView, backup: StorageView, now: int) -> None:
    """Move the aliases back. One is dropped if its owner was deleted, or if another alias has taken its place."""
    has_more = True
    while has_more:
        with view.transaction() as tx:
            backup_tx = tx.for_view(backup)
            backup_keys = backup_tx.walk(limit=BATCH_SIZE)
            has_more = len(backup_keys) == BATCH_SIZE
            for key in backup_keys:
                restore_alias = _restore_entity_alias if key.startswith("entity/") else _restore_group_alias
                with suppress(BadRequest):
                    restore_alias(tx, decode_alias(backup_tx.get(key) or b""), now)
                backup_tx.delete(key)
        await tx.commit()


def _restore_entity_alias(tx: Transaction, alias: Alias, now: int) -> None:
    merge_target_id = (tx.get(keys.ENTITY_MERGED + alias.owner) or b"").decode()
    if (entity := entities.get(tx, merge_target_id or alias.owner)) is not None:
        entities.put_alias(tx, entity, replace(alias, owner=entity.id), now)


def _restore_group_alias(tx: Transaction, alias: Alias, now: int) -> None:
    group = groups.get(tx, alias.owner)
    if group is not None and group.alias is None:
        groups.put(tx, group, replace(group, alias=alias, updated=now))
