"""A restore gives a role the snapshot's settings, and leaves its certificate, which is the credential, as it is."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.auth.cert.records import CONFIG, CRLS, REVOCATION_MARKER_KEY, ROLES, Role
from strongroom_node.sdk.restore.merges import merge_roles
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates


async def _merge_roles(states: RestoreStates) -> None:
    def merge(key: str, role: Role, current: Role | None) -> Role:
        path = f"certs/{ROLES.decode_name(key)}"
        if current is None:
            states.report(Outcome.RETURNED, path)
            return role
        if current.certificate != role.certificate:
            states.report(Outcome.CHANGED, path)
        return replace(role, certificate=current.certificate)

    await merge_roles(states, "certs/", ROLES, merge)


RESTORE_RULES: Final = RestoreRules(
    data=(CONFIG.prefix,),
    returning={"crls/": CRLS},
    credentials=(REVOCATION_MARKER_KEY,),
    merged=(ROLES.prefix,),
    merge=_merge_roles,
)
