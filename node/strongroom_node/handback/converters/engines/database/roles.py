"""The dynamic and static roles of a database mount."""

from itertools import pairwise
from typing import Any, Final

from strongroom_node.engines.database.records import CREDENTIAL_TYPES, ROLES, STATIC_ROLES, Role, StaticRole
from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.engines.database.connections import (
    REASSIGN_TO_CHANGE,
    put_wal_entry,
    require_returned,
)
from strongroom_node.handback.converters.rotation import encode_cron_schedule
from strongroom_node.handback.go_values import format_time, to_nanoseconds
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.sdk.rotation.password_schedule import RotationTimes
from strongroom_node.takeover.converters.engines.external.wal import STATIC_ROTATION_WAL_KIND
from strongroom_node.takeover.errors import Omitted

_SAMPLED_ROTATIONS: Final = 8
"""How many of a schedule's next times are compared to find its period: enough for each day of a week."""

_ROLE: Final = Layout(
    Role,
    copied="db_name credential_config",
    durations="default_ttl max_ttl",
    custom="creation_statements revocation_statements renew_statements rollback_statements credential_type",
    changed={"reassign_to": REASSIGN_TO_CHANGE},
)
_STATIC_ROLE: Final = Layout(
    StaticRole,
    copied="db_name credential_config skip_import_rotation",
    custom="""username second_username rotation_period rotation_schedule rotation_window rotation_statements
    credential_type passwords""",
)


def convert_roles(mount: HandbackMount) -> None:
    """Convert the roles of both kinds."""
    for record in mount.scan(ROLES.prefix):
        with mount.item(f"roles/{record.name}", "roles") as item:
            role = item.decode(record, _ROLE)
            statements = {
                "creation": role.creation_statements,
                "revocation": role.revocation_statements,
                "renewal": role.renew_statements,
                "rollback": role.rollback_statements,
            }
            item.put(f"role/{record.name}", _ROLE.encode(role) | _encode_common(mount, role, statements))
    for record in mount.scan(STATIC_ROLES.prefix):
        with mount.item(f"static-roles/{record.name}", "static_roles") as item:
            static_role = item.decode(record, _STATIC_ROLE)
            fields = _encode_common(mount, static_role, {"rotation": static_role.rotation_statements})
            fields["static_account"] = _encode_account(mount, item, record.name, static_role)
            item.put(f"static-role/{record.name}", _STATIC_ROLE.encode(static_role) | fields)


def _encode_common(mount: HandbackMount, role: Role | StaticRole, statements: dict[str, Any]) -> dict[str, Any]:
    require_returned(mount, role.db_name)
    return {"statements": statements, "credential_type": CREDENTIAL_TYPES.index(role.credential_type)}


def _encode_account(mount: HandbackMount, item: HandbackItem, name: str, role: StaticRole) -> dict[str, Any]:
    passwords = role.passwords
    account = passwords.current_account
    rotated_at = passwords.changed_at or mount.handback.now
    fields = {"username": account.username, "last_vault_rotation": format_time(rotated_at)}
    is_password = role.credential_type == "password"
    if inactive := passwords.inactive_account:
        item.report_change(
            f"its second_username is dropped: it rotates only {account.username}, "
            f"and the password of {inactive.username} stays valid until you change it"
        )
    elif passwords.pending_password and is_password:
        pending = {"role_name": name, "new_password": passwords.pending_password}
        put_wal_entry(item, STATIC_ROTATION_WAL_KIND, fields | pending)
        item.report_change("its interrupted password rotation is completed at startup")
    elif passwords.pending_password:
        raise Omitted("the rotation of its key was interrupted")
    secret = {"password": account.password} if is_password else {"private_key": account.password.encode()}
    return {**fields, **secret, **_encode_times(mount, item, role.rotation_times, rotated_at)}


def _encode_times(mount: HandbackMount, item: HandbackItem, times: RotationTimes, rotated_at: float) -> dict[str, Any]:
    if times.schedule and not mount.handback.is_openbao and (schedule := encode_cron_schedule(times.schedule)):
        return {
            "rotation_schedule": times.schedule,
            "rotation_window": to_nanoseconds(times.window),
            "schedule": schedule,
            "next_vault_rotation": format_time(times.compute_next(rotated_at)),
        }
    period = times.period
    if times.schedule:
        due_times = [times.compute_next(rotated_at)]
        while len(due_times) < _SAMPLED_ROTATIONS:
            due_times.append(times.compute_next(due_times[-1]))
        period = min(later - earlier for earlier, later in pairwise(due_times))
        item.report_change(
            f"its rotation_schedule and rotation_window become a rotation_period of {format_duration(period)}"
        )
    return {"rotation_period": to_nanoseconds(period), "next_vault_rotation": format_time(rotated_at + period)}
