"""A restore gives a role the snapshot's settings, and leaves its role ID and secret IDs as they are."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.auth.approle import role_id_index
from strongroom_node.auth.approle.engine import DELETED_ROLES, ROLES
from strongroom_node.auth.approle.secret_id_store import ACCESSOR_PREFIX, EXPIRY_INDEX, SECRET_ID_PREFIX
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.restore.rules import RestoreRules, put_deleted_record
from strongroom_node.sdk.restore.states import Outcome, RestoreStates

_SECRET_ID_DIRECTORIES: Final = (SECRET_ID_PREFIX, ACCESSOR_PREFIX, EXPIRY_INDEX)
"""In each of these, the last segment but one of a key is its role's `secret_id_prefix`."""


async def _merge_roles(states: RestoreStates) -> None:
    names = await states.list_differences(ROLES.prefix)
    snapshot_roles = {name: ROLES.get(states.restored, name) async for name in iter_time_sliced(names)}
    await states.copy(ROLES.prefix)
    returned_prefixes = set()
    async for name, role in iter_time_sliced(snapshot_roles.items()):
        current = ROLES.get(states.restored, name)
        if role is None:
            states.report(Outcome.KEPT, f"role/{name}")
        elif current is not None:
            if current.role_id != role.role_id:
                states.report(Outcome.CHANGED, f"role/{name}/role-id")
            merged = replace(
                role,
                role_id=current.role_id,
                secret_id_prefix=current.secret_id_prefix,
                hash_key=current.hash_key,
                uses_hmac=current.uses_hmac,
            )
            with states.restored.transaction() as tx:
                ROLES.put(tx, name, current, merged)
        elif put_deleted_record(states, "role/", ROLES, name, role):
            returned_prefixes.add(role.secret_id_prefix)
            with states.restored.transaction() as tx:
                tx.delete(DELETED_ROLES + role.secret_id_prefix)
    await _report_later_secret_ids(states)
    await states.copy(*_SECRET_ID_DIRECTORIES, is_excluded=lambda key: key.rsplit("/", 2)[1] in returned_prefixes)


async def _report_later_secret_ids(states: RestoreStates) -> None:
    if prefixes := {name.partition("/")[0] for name in await states.list_later(ACCESSOR_PREFIX)}:
        for name, role in (await ROLES.load_all(states.current)).items():
            if role.secret_id_prefix in prefixes:
                states.report(Outcome.CHANGED, f"role/{name}/secret-id")


RESTORE_RULES: Final = RestoreRules(
    credentials=(DELETED_ROLES, role_id_index.PREFIX, role_id_index.LEGACY_PREFIX),
    merged=(ROLES.prefix, *_SECRET_ID_DIRECTORIES),
    merge=_merge_roles,
)
