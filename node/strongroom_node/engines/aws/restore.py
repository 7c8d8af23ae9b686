"""A restore leaves static roles as they are. A deleted one returns and gets a new key, unless its user has a role."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.aws.engine import LEASE, ROLES, ROOT_CONFIG, AWSSecretsEngine
from strongroom_node.engines.aws.static_roles import STATIC_ROLES, TASK
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.restore.merges import keep_current_records
from strongroom_node.sdk.restore.rules import RestoreRules, put_deleted_record
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_node.sdk.rotation import root as root_rotation
from strongroom_storage.view import StorageView


async def _merge_static_roles(states: RestoreStates) -> None:
    if not (roles := await keep_current_records(states, "static-roles/", STATIC_ROLES)):
        return
    usernames = {role.username for role in (await STATIC_ROLES.load_all(states.restored)).values()}
    async for name, role in iter_time_sliced(roles.items()):
        if role.username in usernames:
            states.report(Outcome.STILL_DELETED, f"static-roles/{name}")
        else:  # its keys were deleted with it
            keyless_role = replace(role, access_key="", secret_key="", previous_key_id="")
            put_deleted_record(states, "static-roles/", STATIC_ROLES, name, keyless_role)


async def _schedule_first_keys(engine: AWSSecretsEngine, _current: StorageView) -> None:
    async for name, role in iter_time_sliced((await STATIC_ROLES.load_all(engine.view)).items()):
        if not role.access_key:
            with engine.view.transaction() as tx:
                engine.system.schedule(tx, TASK.name, name, engine.system.now())
            await tx.commit()


RESTORE_RULES: Final = RestoreRules(
    data=(LEASE.prefix,),
    roles={"roles/": ROLES},
    returning={"config/root": ROOT_CONFIG},
    credentials=root_rotation.STORAGE_LOCATIONS,
    merged=(STATIC_ROLES.prefix,),
    merge=_merge_static_roles,
    finish=_schedule_first_keys,
)
