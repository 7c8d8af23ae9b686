"""A restore leaves a role that has its own application as it is, because the application has that role's grants."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.azure.engine import APPLICATIONS, CONFIG, ROLES, Role
from strongroom_node.sdk.restore.merges import merge_roles
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_node.sdk.rotation import root as root_rotation


async def _merge_roles(states: RestoreStates) -> None:
    def merge(name: str, role: Role, current: Role | None) -> Role:
        if current is not None and current.application_name:
            if current != role:
                states.report(Outcome.CHANGED, f"roles/{name}")
            return current
        if role.application_name:  # the application has been deleted, or is about to be
            return replace(role, application_name="", application_object_id="", client_id="")
        return role

    await merge_roles(states, "roles/", ROLES, merge)


RESTORE_RULES: Final = RestoreRules(
    returning={"config": CONFIG},
    credentials=root_rotation.STORAGE_LOCATIONS,
    leased=(APPLICATIONS.prefix,),  # disabling the mount deletes the applications
    merged=(ROLES.prefix,),
    merge=_merge_roles,
)
