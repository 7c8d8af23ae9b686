"""A restore gives a role the snapshot's settings, and leaves its ID, which names its entity's alias, as it is."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.auth.gcp.records import CONFIG, ROLES, Role
from strongroom_node.sdk.restore.merges import merge_roles
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.rotation import root as root_rotation


def _merge_role(_name: str, role: Role, current: Role | None) -> Role:
    return role if current is None else replace(role, role_id=current.role_id)


RESTORE_RULES: Final = RestoreRules(
    returning={"config": CONFIG},
    credentials=root_rotation.STORAGE_LOCATIONS,
    merged=(ROLES.prefix,),
    merge=lambda states: merge_roles(states, "role/", ROLES, _merge_role),
)
