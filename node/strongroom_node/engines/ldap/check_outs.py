"""Check-out and check-in of a library set's accounts. A check-in or the lease's expiry rotates the password."""

from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.ldap.engine import LDAPSecretsEngine
from strongroom_node.engines.ldap.library import ACCOUNTS_MAX, rotate_account
from strongroom_node.engines.ldap.records import ACCOUNTS, LIBRARY_SETS, CheckOut, LibraryAccount, LibrarySet, hash_name
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.fields import Duration, Name, StringList, Text
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


def _read_set(source: StorageView | Transaction, name: str) -> tuple[LibrarySet, dict[str, LibraryAccount]]:
    """Return a set and its accounts by name. Raises BadRequest if it does not exist."""
    library_set = LIBRARY_SETS.get(source, name)
    if library_set is None:
        raise BadRequest(f'"{name}" doesn\'t exist')
    accounts = {username: ACCOUNTS.get(source, hash_name(username)) for username in library_set.service_account_names}
    return library_set, {username: account for username, account in accounts.items() if account is not None}


def _identify_caller(request: Request) -> tuple[str, str]:
    """Return a hash of the caller's token, and the caller's entity ID."""
    if request.auth is None:
        return "", ""
    return hash_name(request.auth.key or request.token), request.auth.entity_id


def _is_borrower(request: Request, check_out: CheckOut) -> bool:
    token_hash, entity_id = _identify_caller(request)
    return token_hash == check_out.token_hash or (bool(entity_id) and entity_id == check_out.entity_id)


async def _check_out(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    """Check out the first available account. One transaction stores the check-out and its lease, with no LDAP call."""
    name = LIBRARY_SETS.key(request)
    with engine.view.transaction() as tx:  # unlike the view, a transaction sees the check-outs that are in flight
        library_set, accounts = _read_set(tx, name)
    account = next((account for account in accounts.values() if account.is_available), None)
    if account is None:
        raise BadRequest("No service accounts available for check-out.")
    username = account.passwords.current_account.username
    token_hash, entity_id = _identify_caller(request)
    check_out = CheckOut(id=random_uuid(), token_hash=token_hash, entity_id=entity_id)

    def record_check_out(tx: Transaction) -> None:
        if ACCOUNTS.get(tx, hash_name(username)) != account:
            raise Unavailable("the account was modified concurrently")
        ACCOUNTS.put(tx, hash_name(username), account, replace(account, check_out=check_out))

    ttl = min(filter(None, (request.get("ttl"), library_set.ttl)), default=0.0)
    internal = {"set_name": name, "service_account_name": username, "check_out": check_out.id}
    intent = engine.system.prepare_intent(
        request, Secret(CHECK_OUT.name, ttl=ttl, max_ttl=library_set.max_ttl, internal=internal)
    )
    return await intent.issue_lease(
        {"service_account_name": username, "password": account.passwords.current_account.password}, record_check_out
    )


async def _check_in(engine: LDAPSecretsEngine, request: Request, *, is_forced: bool) -> Response | None:
    """Check in the accounts in `service_account_names`.

    If that field is empty, check in the account that the caller may check in. Raise BadRequest if there are several.
    """
    library_set, accounts = _read_set(engine.view, LIBRARY_SETS.key(request))
    names = list(dict.fromkeys(request.get("service_account_names", ())))
    for username in names:
        if username not in accounts:
            raise BadRequest(f'"{username}" is not an account of this set')
    is_any_caller_allowed = is_forced or library_set.disable_check_in_enforcement
    to_check_in: dict[str, CheckOut] = {}
    for username in names or accounts:
        check_out = accounts[username].check_out
        if check_out is not None and (is_any_caller_allowed or _is_borrower(request, check_out)):
            to_check_in[username] = check_out
        elif check_out is not None and names:
            raise BadRequest(f"\"{username}\" can't be checked in because it wasn't checked out by the caller")
    if len(to_check_in) > 1 and not names:
        raise BadRequest(
            'when multiple service accounts are checked out, the "service_account_names" to check in must be provided'
        )
    for username, check_out in to_check_in.items():
        engine.system.get_health_tracker().require_reachable()
        await rotate_account(engine, hash_name(username), check_out_id=check_out.id)
    return Response(data={"check_ins": list(to_check_in)})


async def _read_status(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    _, accounts = _read_set(engine.view, LIBRARY_SETS.key(request))
    return Response(data={username: _describe_status(account) for username, account in accounts.items()})


def _describe_status(account: LibraryAccount) -> dict[str, Any]:
    status: dict[str, Any] = {"available": account.is_available}
    if account.check_out is not None:
        status["borrower_client_token"] = account.check_out.token_hash
        if account.check_out.entity_id:
            status["borrower_entity_id"] = account.check_out.entity_id
    return status


async def _revoke_lease(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    """Check the account in, unless this check-out has already ended: the account may have another borrower by now."""
    internal = request.secret_data
    await rotate_account(engine, hash_name(internal["service_account_name"]), check_out_id=internal["check_out"])
    return None


async def _renew_lease(engine: LDAPSecretsEngine, request: Request) -> Response:
    username = request.secret_data["service_account_name"]
    library_set, accounts = _read_set(engine.view, request.secret_data["set_name"])
    check_out = accounts[username].check_out if username in accounts else None
    if check_out is None or check_out.id != request.secret_data["check_out"]:
        raise BadRequest(f"{username} is already checked in, please call check-out to regain it")
    return Response(secret=Secret(CHECK_OUT.name, ttl=library_set.ttl, max_ttl=library_set.max_ttl))


CHECK_OUT: Final = SecretType("checkout-creds", _revoke_lease, renew=_renew_lease, account_field="service_account_name")

_NAME: Final = {"name": Name("Name of the set.")}


def _declare_check_in(pattern: str, summary: str, *, is_forced: bool) -> Path:
    names = StringList("Accounts to check in. Not needed if only one is checked out.", max_items=ACCOUNTS_MAX)
    return Path(
        pattern,
        fields={**_NAME, "service_account_names": names},
        update=partial(_check_in, is_forced=is_forced),
        where=Where.ACTIVE,
        response_fields={"check_ins": StringList("Accounts that were checked in.")},
        write_exposure=Exposure.NOTHING,
        help=summary,
        title="Force a check-in" if is_forced else "Check in",
        button="Check in",
    )


PATHS = (
    _declare_check_in(
        "library/manage/{name+}/check-in", "Check in accounts, regardless of who checked them out.", is_forced=True
    ),
    _declare_check_in("library/{name+}/check-in", "Check in accounts, and rotate their passwords.", is_forced=False),
    Path(
        "library/{name+}/check-out",
        fields={**_NAME, "ttl": Duration("Duration of the check-out, if shorter than the set's `ttl`.")},
        update=_check_out,
        response_fields={
            "service_account_name": Text("Name of the account."),
            "password": Text("Password of the account until it is checked in.", secret=True),
        },
        write_exposure=Exposure.LEASE,
        help="Check out an account.",
        title="Check out",
    ),
    Path("library/{name+}/status", fields=_NAME, read=_read_status, help="Show which accounts are available."),
)
