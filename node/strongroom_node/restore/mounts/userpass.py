"""Userpass: a deleted user stays deleted, and a changed password stays changed."""

from strongroom_node.auth.userpass.engine import USERS
from strongroom_node.identity import entities
from strongroom_node.identity.mount_aliases import ENTITY_ALIAS_PREFIX
from strongroom_node.restore.comparison import MountComparison


async def keep_decisions(comparison: MountComparison) -> None:
    """Keep each user with another password whole: it may be a namesake, who must not get the former user's policies."""
    users = comparison.records.narrow(USERS.prefix)
    async for name in comparison.iter_deleted(USERS.prefix):
        _keep_user(comparison, name)
        users.counts["deleted users"] += 1
    async for name, restored, current in users.iter_changed(USERS.decode):
        if restored.password_hash != current.password_hash:
            _keep_user(comparison, name)
            users.counts["changed passwords"] += 1


def _keep_user(comparison: MountComparison, name: str) -> None:
    """Copy a user. Delete their alias if it did not go to the trash with the mount, or a namesake would inherit it."""
    records = comparison.records
    records.copy(USERS.prefix + name)
    namespace = comparison.namespace
    accessor = comparison.mount.accessor
    if namespace.is_enabled(accessor) or not comparison.has_current_data:
        return
    identity = namespace.restored.identity
    with identity.view.transaction() as tx:
        entity = entities.get_by_alias(tx, accessor, name)
        alias = entity.get_alias(accessor) if entity else None
        if entity and alias and not records.current.get_modify_index(ENTITY_ALIAS_PREFIX + alias.id):
            entities.remove_alias(tx, entity, alias.id, identity.now())
            records.counts["deleted aliases"] += 1
