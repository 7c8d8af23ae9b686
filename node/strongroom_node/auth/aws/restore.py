"""A restore gives a role the snapshot's settings, and leaves its ID and the key of its role tags as they are."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.auth.aws.documents import CERTIFICATES
from strongroom_node.auth.aws.engine import CLIENT_CONFIG, IDENTITY_CONFIG, ROLES, STS_ROLES, Role
from strongroom_node.auth.aws.lists import ACCESS_LIST, DENY_LIST, EXPIRY_INDEX, TIDY_CONFIGS
from strongroom_node.sdk.restore.merges import merge_roles
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_node.sdk.rotation import root as root_rotation


async def _merge_roles(states: RestoreStates) -> None:
    def merge(name: str, role: Role, current: Role | None) -> Role:
        if current is not None:
            return replace(role, role_id=current.role_id, tag_key=current.tag_key)
        if role.role_tag:
            states.report(Outcome.RETURNED, f"role/{name}")
        return role

    await merge_roles(states, "role/", ROLES, merge)


RESTORE_RULES: Final = RestoreRules(
    data=(IDENTITY_CONFIG.prefix, *(records.prefix for records in TIDY_CONFIGS.values())),
    roles={"config/sts/": STS_ROLES, "config/certificate/": CERTIFICATES},
    returning={"config/client": CLIENT_CONFIG},
    credentials=(f"{ACCESS_LIST}/", f"{DENY_LIST}/", EXPIRY_INDEX, *root_rotation.STORAGE_LOCATIONS),
    merged=(ROLES.prefix,),
    merge=_merge_roles,
)
