"""AppRole: secret IDs stay destroyed and used up, unless they disappeared only with their role or mount."""

from contextlib import suppress

from msgspec.structs import replace

from strongroom_node.auth.approle.engine import ROLES
from strongroom_node.auth.approle.secret_id_store import SECRET_ID_PREFIX, decode, delete_secret_id, put_secret_id
from strongroom_node.restore.comparison import MountComparison
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest


async def keep_decisions(comparison: MountComparison) -> None:
    """Apply the decisions about the secret IDs, and about the role IDs that suffice for a login."""
    records = comparison.records
    current_prefixes = {
        role.secret_id_prefix
        async for name in iter_time_sliced(ROLES.names(records.current))
        if (role := ROLES.get(records.current, name)) is not None
    }
    async for key in comparison.iter_deleted(SECRET_ID_PREFIX):
        if key.partition("/")[0] in current_prefixes:
            with records.restored.transaction() as tx:
                delete_secret_id(tx, key)
            records.counts["destroyed, used or expired secret IDs"] += 1
    async for key, _, secret_id in records.narrow(SECRET_ID_PREFIX).iter_changed(decode):
        with records.restored.transaction() as tx:
            delete_secret_id(tx, key)
            put_secret_id(tx, key, secret_id)
    async for name, restored, current in records.narrow(ROLES.prefix).iter_changed(ROLES.decode):
        is_same_role = restored.secret_id_prefix == current.secret_id_prefix
        if is_same_role and not restored.bind_secret_id and restored.role_id != current.role_id:
            with suppress(BadRequest), records.restored.transaction() as tx:  # another role of the snapshot has the ID
                ROLES.put(tx, name, restored, replace(restored, role_id=current.role_id))
                records.counts["changed role IDs"] += 1
