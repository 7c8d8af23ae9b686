"""Dynamic accounts, which exist for the duration of their leases."""

from collections.abc import Sequence
from functools import partial
from typing import Final

from strongroom_node.engines.ldap.accounts import NO_ATTRIBUTES, normalize_dn, search_entries
from strongroom_node.engines.ldap.engine import RESPONSE_SECONDS_MAX, ChangeRejected, LDAPSecretsEngine
from strongroom_node.engines.ldap.records import ROLES
from strongroom_node.engines.ldap.templates import build_values, generate_username, plan_account
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Name, StringList, Text
from strongroom_node.sdk.intents import Creation
from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.connection import (
    Connection,
    DirectoryErrorResult,
    Modification,
    ModifyOperation,
    Scope,
    Search,
)
from strongroom_node.sdk.ldap.ldif import AddRecord, ChangeRecord, DeleteRecord, ModifyRecord, parse_ldif
from strongroom_node.sdk.ldap.results import ResultCode
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.reservations import Reservation, release_reservation
from strongroom_node.sdk.response import Response, Secret

IN_FLIGHT_SECONDS_MAX: Final = RESPONSE_SECONDS_MAX + 5.0
"""How long revocation waits for a change that may be in flight."""

SECOND_REVOCATION_DELAY_SECONDS: Final = 600.0
"""Delay before revocation runs a second time, because a directory cannot time out a request that a node sends late."""

_VERBS: Final = {AddRecord: "add", ModifyRecord: "modify", DeleteRecord: "delete"}
_ALREADY_IN_EFFECT: Final = frozenset(
    {
        ResultCode.NO_SUCH_OBJECT,
        ResultCode.NO_SUCH_ATTRIBUTE,
        ResultCode.ATTRIBUTE_OR_VALUE_EXISTS,
        ResultCode.ENTRY_ALREADY_EXISTS,
    }
)


async def _create_account(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    """Apply a role's `creation_ldif`, and roll it back if the directory rejects a record."""
    role, name, now = ROLES.find(engine, request), ROLES.key(request), engine.system.now()
    if role is None:
        return None
    password = engine.generate_password()
    engine.system.connection().require()
    display_name = "" if request.auth is None else request.auth.display_name
    username = generate_username(role, name, display_name, now)
    secret = Secret(ACCOUNT.name, ttl=role.default_ttl, max_ttl=role.max_ttl)
    intent = engine.system.intend(
        request, secret, wait_seconds=IN_FLIGHT_SECONDS_MAX, again_seconds=SECOND_REVOCATION_DELAY_SECONDS
    )
    values = build_values(username, password, name, display_name, (now, intent.expire_time))
    plan = await engine.system.run_blocking(plan_account, role, values)
    entries = [record.dn for record in plan.creation.records if isinstance(record, AddRecord)]
    for dn in entries:
        if await search_entries(engine, dn):  # revoking an interrupted creation would delete it
            raise BadRequest(f'the directory already has "{dn}"; username_template needs (random 10) or (uuid)')
    reservation = Reservation(intent.lease_id, list(dict.fromkeys(map(normalize_dn, entries))))
    # An interrupted creation may be partial or complete. The lease holds rendered LDIF, so it outlives its role.
    secret.internal = {"name": name, "ldif": [plan.rollback.text, plan.deletion.text], **reservation.encode()}
    undo = partial(_undo, engine, plan.rollback.records or plan.deletion.records, reservation, password)
    on_begin = partial(reservation.acquire, engine)
    async with Creation(intent, undo=undo, on_begin=on_begin, on_drop=reservation.release) as creation:
        for record in plan.creation.records:
            await creation.send(partial(_create, engine, record, reservation, password))
    secret.internal["ldif"] = [plan.deletion.text]
    dns = [record.dn for record in plan.creation.records]
    return await intent.settle({"username": username, "password": password, "distinguished_names": dns})


async def _create(engine: LDAPSecretsEngine, record: ChangeRecord, reservation: Reservation, password: str) -> None:
    try:
        await _apply(engine, "make", record, password)
    except ChangeRejected as error:
        if isinstance(record, AddRecord) and error.result.code == ResultCode.ENTRY_ALREADY_EXISTS:
            await reservation.give_up(engine, normalize_dn(record.dn))
        raise


async def _apply(engine: LDAPSecretsEngine, operation: str, record: ChangeRecord, password: str) -> None:
    """Send one record to the directory. Raises ChangeRejected."""

    async def send(connection: Connection) -> None:
        if isinstance(record, AddRecord):
            await connection.add(record.dn, record.attributes)
        elif isinstance(record, ModifyRecord):
            await connection.modify(record.dn, record.modifications)
        else:
            await connection.delete(record.dn)

    try:
        await engine.call(operation, send, is_change=operation == "make")
    except DirectoryErrorResult as error:
        raise ChangeRejected(f'{_VERBS[type(record)]} "{record.dn}"', error, password) from None


async def _undo(
    engine: LDAPSecretsEngine, records: Sequence[ChangeRecord], reservation: Reservation, password: str = ""
) -> None:
    """Apply every record of a deletion or rollback, even after a rejection. Raises BadRequest with all rejections."""
    foreign = {dn for dn in reservation.names if not reservation.holds(engine, dn)}
    errors: list[str] = []
    for record in records:
        if foreign.isdisjoint(_list_mentioned_dns(record)):
            try:
                await _apply_idempotently(engine, record, password)
            except ChangeRejected as error:
                errors += error.messages
    if errors:
        raise BadRequest("; ".join(errors))


def _list_mentioned_dns(record: ChangeRecord) -> list[str]:
    """Return a record's DN and its modified values, which may be the DNs of group members."""
    modifications = record.modifications if isinstance(record, ModifyRecord) else ()
    values = (value.decode(errors="replace") for each in modifications for value in each.values)
    return [normalize_dn(text) for text in (record.dn, *values)]


async def _apply_idempotently(engine: LDAPSecretsEngine, record: ChangeRecord, password: str) -> None:
    """Apply a record, ignoring the parts that are already in effect."""
    try:
        await _apply(engine, "remove", record, password)
    except ChangeRejected as error:
        code = error.result.code
        # Active Directory is "unwilling" to remove a member that is not in the group.
        is_unwilling = code == ResultCode.UNWILLING_TO_PERFORM
        if code not in _ALREADY_IN_EFFECT and not is_unwilling:
            raise
        parts = _split_modifications(record.modifications) if isinstance(record, ModifyRecord) else []
        if len(parts) > 1:  # one value that is already gone fails the whole request, and the others would stay
            for part in parts:
                await _apply_idempotently(engine, ModifyRecord(record.dn, (part,)), password)
        elif is_unwilling and not (parts and await _is_value_deleted(engine, record.dn, parts[0])):
            raise


async def _is_value_deleted(engine: LDAPSecretsEngine, dn: str, modification: Modification) -> bool:
    """Return whether a modification deletes a value that a search shows the entry not to have."""
    if modification.operation is not ModifyOperation.DELETE or not modification.values:
        return False
    value = filters.escape(modification.values[0].decode(errors="replace"))
    try:
        search = Search(dn, filters.encode(f"(!({modification.attribute}={value}))"), NO_ATTRIBUTES, Scope.BASE)
        return bool(await engine.call("search", lambda connection: connection.search(search)))
    except (filters.FilterInvalid, DirectoryErrorResult):
        return False


def _split_modifications(modifications: Sequence[Modification]) -> list[Modification]:
    """Return equivalent modifications that each add or delete at most one value."""
    parts: list[Modification] = []
    for each in modifications:
        if each.values and each.operation in {ModifyOperation.ADD, ModifyOperation.DELETE}:
            parts += [Modification(each.operation, each.attribute, (value,)) for value in each.values]
        else:
            parts.append(each)
    return parts


async def _revoke_lease(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    records = [record for text in request.secret_data["ldif"] for record in parse_ldif(text)]
    await _undo(engine, records, Reservation.decode(request.secret_data))
    return None


async def _renew_lease(engine: LDAPSecretsEngine, request: Request) -> Response:
    role = ROLES.get(engine.view, request.secret_data["name"])
    if role is None:
        raise BadRequest("unable to renew: role does not exist")
    return Response(secret=Secret(ACCOUNT.name, ttl=role.default_ttl, max_ttl=role.max_ttl))


ACCOUNT: Final = SecretType("creds", _revoke_lease, renew=_renew_lease, drop=release_reservation)

PATHS = (
    Path(
        "creds/{name+}",
        fields={"name": Name("Name of the role.", of="role")},
        read=_create_account,
        where=Where.ACTIVE,
        answer={
            "username": Text("Name of the account."),
            "password": Text("Password of the account.", secret=True),
            "distinguished_names": StringList("DN of each record in `creation_ldif`."),
        },
        side_effects=True,
        help="Create an account.",
    ),
)
