"""Dynamic accounts, which exist for the duration of their leases."""

from functools import partial
from typing import Final

from strongroom_node.engines.ldap.accounts import search_entries
from strongroom_node.engines.ldap.engine import REQUEST_TIMEOUT_SECONDS_MAX, LDAPRequestRejected, LDAPSecretsEngine
from strongroom_node.engines.ldap.records import ROLES
from strongroom_node.engines.ldap.revocation import apply_record, list_tracked_dns, read_entry_ids, undo_creation
from strongroom_node.engines.ldap.templates import build_template_values, generate_username, render_account_ldifs
from strongroom_node.sdk.connections import OPERATION_CREATE
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Name, StringList, Text
from strongroom_node.sdk.intents import Creation
from strongroom_node.sdk.ldap.entries import EntryID, normalize_dn
from strongroom_node.sdk.ldap.ldif import AddRecord, ChangeRecord, parse_ldif
from strongroom_node.sdk.ldap.results import ResultCode
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.reservations import Reservation, release_reservation
from strongroom_node.sdk.response import Response, Secret

IN_FLIGHT_SECONDS_MAX: Final = REQUEST_TIMEOUT_SECONDS_MAX + 5.0
"""How long revocation waits for a change that may be in flight."""

SECOND_REVOCATION_DELAY_SECONDS: Final = 600.0
"""Delay before revocation runs again: a delayed LDAP request may create the account after the first revocation."""


async def _create_account(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    """Apply a role's `creation_ldif`, and roll it back if the directory rejects a record."""
    role, name, now = ROLES.find(engine, request), ROLES.key(request), engine.system.now()
    if role is None:
        return None
    password = engine.generate_password()
    engine.system.get_health_tracker().require_reachable()
    display_name = "" if request.auth is None else request.auth.display_name
    username = generate_username(role, name, display_name, now)
    secret = Secret(ACCOUNT.name, ttl=role.default_ttl, max_ttl=role.max_ttl)
    # The intent is a write-ahead record of the account. `intent.issue_lease` replaces it with the lease.
    intent = engine.system.prepare_intent(
        request, secret, wait_seconds=IN_FLIGHT_SECONDS_MAX, second_revocation_seconds=SECOND_REVOCATION_DELAY_SECONDS
    )
    values = build_template_values(username, password, name, display_name, (now, intent.expire_time))
    plan = await engine.system.run_blocking(render_account_ldifs, role, values)
    added_dns = [record.dn for record in plan.creation.records if isinstance(record, AddRecord)]
    for dn in added_dns:
        if await search_entries(engine, dn):  # revoking an interrupted creation would delete the entry
            raise BadRequest(f'entry "{dn}" already exists; add (random 10) or (uuid) to username_template')
    # The lease reserves the DNs that it adds, so that no other lease can create an entry with one of them.
    reservation = Reservation(intent.lease_id, list(dict.fromkeys(map(normalize_dn, added_dns))))
    tracked_dns = list_tracked_dns([*plan.deletion.records, *plan.rollback.records])
    entry_ids = await read_entry_ids(engine, [dn for dn in tracked_dns if normalize_dn(dn) not in reservation.names])
    # Store both the rollback and the deletion LDIF, because an interrupted creation may be partial or complete.
    # The LDIF is stored already rendered, so that the lease can be revoked after its role is deleted.
    secret.internal = {
        "name": name,
        "ldif": [plan.rollback.text, plan.deletion.text],
        "ids": entry_ids,
        **reservation.encode(),
    }
    undo = partial(
        undo_creation, engine, plan.rollback.records or plan.deletion.records, reservation, entry_ids, password
    )
    on_begin = partial(reservation.acquire, engine)
    async with Creation(intent, undo=undo, on_begin=on_begin, on_drop=reservation.release) as creation:
        for record in plan.creation.records:
            await creation.send(partial(_apply_creation_record, engine, record, reservation, password))
        new_entry_ids = await read_entry_ids(
            engine, [dn for dn in tracked_dns if normalize_dn(dn) in reservation.names]
        )
    secret.internal.update(ldif=[plan.deletion.text], ids=entry_ids | new_entry_ids)
    record_dns = [record.dn for record in plan.creation.records]
    return await intent.issue_lease({"username": username, "password": password, "distinguished_names": record_dns})


async def _apply_creation_record(
    engine: LDAPSecretsEngine, record: ChangeRecord, reservation: Reservation, password: str
) -> None:
    try:
        await apply_record(engine, OPERATION_CREATE, record, password)
    except LDAPRequestRejected as error:
        if isinstance(record, AddRecord) and error.result.code == ResultCode.ENTRY_ALREADY_EXISTS:
            await reservation.release_name(engine, normalize_dn(record.dn))
        raise


async def _revoke_lease(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    records = [record for text in request.secret_data["ldif"] for record in parse_ldif(text)]
    entry_ids = {dn: EntryID(*entry_id) for dn, entry_id in request.secret_data.get("ids", {}).items()}
    await undo_creation(engine, records, Reservation.decode(request.secret_data), entry_ids)
    return None


async def _renew_lease(engine: LDAPSecretsEngine, request: Request) -> Response:
    role = ROLES.get(engine.view, request.secret_data["name"])
    if role is None:
        raise BadRequest("unable to renew: role does not exist")
    return Response(secret=Secret(ACCOUNT.name, ttl=role.default_ttl, max_ttl=role.max_ttl))


ACCOUNT: Final = SecretType(
    "creds", _revoke_lease, renew=_renew_lease, drop=release_reservation, account_field="reserved"
)

PATHS = (
    Path(
        "creds/{name+}",
        fields={"name": Name("Name of the role.", values_from="role")},
        read=_create_account,
        where=Where.ACTIVE,
        response_fields={
            "username": Text("Name of the account."),
            "password": Text("Password of the account.", secret=True),
            "distinguished_names": StringList("DN of each record in `creation_ldif`."),
        },
        side_effects=True,
        issues_own_credentials=True,
        read_exposure=Exposure.LEASE,
        help="Create an account.",
        title="Generate credentials",
    ),
)
