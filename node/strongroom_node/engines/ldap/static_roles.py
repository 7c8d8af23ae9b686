"""Static roles: existing accounts whose passwords are rotated automatically."""

from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.ldap.accounts import (
    ACCOUNT_NAME_CHARACTERS_MAX,
    DN_CHARACTERS_MAX,
    AccountRotation,
    find_managed_account,
)
from strongroom_node.engines.ldap.engine import LDAPSecretsEngine
from strongroom_node.engines.ldap.records import STATIC_ROLES, StaticRole, with_nested_listing
from strongroom_node.sdk.errors import BadRequest, SystemRejected, Unavailable
from strongroom_node.sdk.fields import Bool, Duration, Ignored, Name, Text, Unsupported
from strongroom_node.sdk.ldap.entries import normalize_dn
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.sdk.rotation.password_schedule import (
    RotationScheduler,
    describe_rotation,
    select_period_or_schedule,
)
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_node.sdk.tasks import TaskType

SCHEDULER: Final = RotationScheduler("rotate-role", STATIC_ROLES, noun="role")


def _update_role(stored_role: StaticRole | None, request: Request, now: float) -> StaticRole:
    role = apply_request_fields(
        stored_role or StaticRole(), request, dn=request.get("dn") or (stored_role.dn if stored_role else "")
    )
    if not role.username:
        raise BadRequest("username is a required field to manage a static account")
    if stored_role is not None and role.username != stored_role.username:
        raise BadRequest("cannot update static account username")
    if stored_role is not None and role.dn != stored_role.dn:
        raise BadRequest("cannot update static account distinguished name (dn)")
    role = select_period_or_schedule(role, request)
    role.rotation_times.validate(now, is_required=True)
    return role


async def _write_role(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    name, now = STATIC_ROLES.key(request), engine.system.now()
    with engine.view.transaction() as tx:
        stored_role = STATIC_ROLES.get(tx, name)
        role = _update_role(stored_role, request, now)
        if stored_role is not None:
            SCHEDULER.put(engine, tx, name, role)
    await tx.commit()
    if stored_role is None:
        skips_rotation = request.get("skip_import_rotation", engine.get_config().skip_static_role_import_rotation)
        await _create_role(engine, name, role, skips_rotation=skips_rotation)
    elif request.get("skip_import_rotation"):
        return build_warning_response("skip_import_rotation has no effect on updates")
    return None


async def _create_role(engine: LDAPSecretsEngine, name: str, role: StaticRole, *, skips_rotation: bool) -> None:
    """Store a new role and set its first password. If the directory rejects the password, delete the role."""
    if not skips_rotation:
        engine.system.require_no_takeover_hold()
    engine.system.get_health_tracker().require_reachable()
    dn = await find_managed_account(engine, role.username, role.dn)
    changed_at = engine.system.now() if skips_rotation else 0.0
    passwords = Passwords.for_account(Account(username=role.username), changed_at=changed_at)
    async with SCHEDULER.get_lock(engine, name):
        with engine.view.transaction() as tx:
            if STATIC_ROLES.get(tx, name) is not None:
                raise Unavailable("the role was modified concurrently")
            SCHEDULER.put(engine, tx, name, replace(role, normalized_dn=normalize_dn(dn), passwords=passwords))
        await tx.commit()
        if skips_rotation:
            return
        try:
            await AccountRotation(engine, dn, partial(SCHEDULER.store_step, engine, name, is_task=False)).run(passwords)
        except BadRequest, SystemRejected:
            await SCHEDULER.replace_existing(engine, name, None)
            raise


async def _delete_role(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    """Delete the role and stop its rotations. The account keeps its password."""
    name = STATIC_ROLES.key(request)
    async with SCHEDULER.get_lock(engine, name):  # so that no rotation runs after the deletion returns
        await SCHEDULER.replace_existing(engine, name, None)
    return None


async def _rotate_password(engine: LDAPSecretsEngine, name: str, *, is_task: bool = False) -> None:
    async with SCHEDULER.get_lock(engine, name):
        role = STATIC_ROLES.get(engine.view, name)
        if role is not None:
            dn = await find_managed_account(engine, role.username, role.dn)
            store = partial(SCHEDULER.store_step, engine, name, is_task=is_task)
            await AccountRotation(engine, dn, store).run(role.passwords)


async def _rotate_now(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    name = STATIC_ROLES.key(request)
    if STATIC_ROLES.get(engine.view, name) is None:
        raise BadRequest(f"role doesn't exist: {name}")
    engine.system.get_health_tracker().require_reachable()
    await _rotate_password(engine, name)
    return None


async def _read_credentials(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    name = STATIC_ROLES.key(request)
    role = await SCHEDULER.read_after_rotation(engine, name)
    if role is None:
        raise BadRequest(f"unknown role: {name}")
    return SCHEDULER.build_credentials(engine, name, role, dn=role.dn, last_password=role.last_password)


def _describe_role(role: StaticRole) -> dict[str, Any]:
    return {"username": role.username, "dn": role.dn, **describe_rotation(role)}


ROTATE: Final = TaskType(SCHEDULER.task, partial(SCHEDULER.run_task, partial(_rotate_password, is_task=True)))

_NAME: Final = {"name": Name("Name of the static role.", values_from="static-role")}
_ROLE_FIELDS: Final = {
    "username": Text(
        "Name of the account, as in `userattr`.", common=True, ignores_null=True, max_length=ACCOUNT_NAME_CHARACTERS_MAX
    ),
    "dn": Text(
        "DN of the account. Without it, `userdn` is searched for the username.",
        common=True,
        max_length=DN_CHARACTERS_MAX,
    ),
    "rotation_period": Duration("Time between rotations.", common=True),
    "rotation_schedule": Text(
        "Rotation schedule as a cron expression in UTC, instead of a period.", alias_of=("rotation_period",)
    ),
    "rotation_window": Duration("How long after each scheduled time the rotation may still run."),
}
_LAST_ROTATION: Final = {"last_vault_rotation": Text("When the password was last rotated.")}

PATHS = (
    *with_nested_listing(
        STATIC_ROLES,
        STATIC_ROLES.paths(
            "static-role/{name+}",
            fields={
                "name": Name("Name of the role."),
                **_ROLE_FIELDS,
                "skip_import_rotation": Bool(
                    "Whether a new role leaves the password unchanged until its first rotation."
                ),
                "password": Unsupported(
                    "the bind account sets the password, and does not need the current one", secret=True
                ),
                "rotation_policy": Unsupported("use rotation_period or rotation_schedule"),
                "disable_automated_rotation": Unsupported("delete the role, or set a long rotation_period"),
            },
            describe=_describe_role,
            write=_write_role,
            delete=_delete_role,
            has_create=True,
            watchable=True,
            response_fields=_LAST_ROTATION,
            allowed_during_takeover_hold=True,
            help="Manage static roles, whose passwords are rotated automatically.",
            list_help="List static roles.",
        ),
    ),
    Path(
        "static-cred/{name+}",
        fields=_NAME,
        read=_read_credentials,
        locate_record=STATIC_ROLES.locate,
        response_fields={
            **_ROLE_FIELDS,
            **_LAST_ROTATION,
            "password": Text("Current password.", secret=True),
            "last_password": Text("Password before the last rotation.", secret=True),
            "ttl": Duration("Time until the next rotation."),
        },
        read_exposure=Exposure.STATIC_SECRET,
        help="Read the password of a static role.",
        title="Current credentials",
    ),
    Path(
        "rotate-role/{name+}",
        fields={**_NAME, **dict.fromkeys(("username", "dn"), Ignored("the account is determined by the role."))},
        update=_rotate_now,
        where=Where.ACTIVE,
        help="Rotate the password of a static role now.",
        title="Rotate the password",
    ),
)
