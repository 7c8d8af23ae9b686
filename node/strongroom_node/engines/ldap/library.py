"""Library sets: existing accounts that callers check out. Each gets a new password when it joins a set."""

from functools import partial
from typing import Final

import msgspec

from strongroom_node.engines.ldap.accounts import (
    ACCOUNT_NAME_CHARACTERS_MAX,
    AccountRotation,
    find_managed_account,
)
from strongroom_node.engines.ldap.engine import LDAPSecretsEngine
from strongroom_node.engines.ldap.records import (
    ACCOUNTS,
    DAY_SECONDS,
    LIBRARY_SETS,
    LibraryAccount,
    LibrarySet,
    hash_name,
    with_nested_listing,
)
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.fields import Bool, Duration, Name, StringList
from strongroom_node.sdk.ldap.entries import normalize_dn
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.rotation.password_schedule import RotationScheduler
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.transaction import Transaction

ACCOUNTS_MAX: Final = 250
"""Maximum accounts per set, because a single request stores and rotates them all. Sets usually have fewer than 20."""

_RESERVED_SUFFIXES: Final = ("/status", "/check-in", "/check-out")

SCHEDULER: Final = RotationScheduler("rotate-account", ACCOUNTS, noun="account")


async def rotate_account(engine: LDAPSecretsEngine, key: str, *, check_out_id: str = "", is_task: bool = False) -> None:
    """Rotate an account's password if it needs rotation.

    With `check_out_id`, the condition is instead that the account is still checked out under that ID.
    """
    async with SCHEDULER.get_lock(engine, key):
        account = ACCOUNTS.get(engine.view, key)
        if account is None:
            return
        if check_out_id and (account.check_out is None or account.check_out.id != check_out_id):
            return
        if check_out_id or account.needs_rotation:
            dn = await find_managed_account(engine, account.passwords.current_account.username)
            store_passwords = partial(SCHEDULER.store_step, engine, key, is_task=is_task)
            await AccountRotation(engine, dn, store_passwords, expires_previous_password=True).run(account.passwords)


def update_set(before: LibrarySet | None, request: Request) -> LibrarySet:
    """Return the set updated with the request's fields. Raises BadRequest."""
    library_set = apply_request_fields(before or LibrarySet(), request)
    names = tuple(dict.fromkeys(library_set.service_account_names))
    if not names:
        raise BadRequest('"service_account_names" must be provided')
    if not all(0 < len(name) <= ACCOUNT_NAME_CHARACTERS_MAX for name in names):
        raise BadRequest(f"a service account name must have 1 to {ACCOUNT_NAME_CHARACTERS_MAX} characters")
    if 0 < library_set.max_ttl < library_set.ttl:
        raise BadRequest(
            f"max_ttl ({library_set.max_ttl:.0f} seconds) may not be less than ttl ({library_set.ttl:.0f} seconds)"
        )
    return msgspec.structs.replace(library_set, service_account_names=names)


async def _write(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    """Create or update a set, and set the passwords of its new accounts. A task retries those that fail."""
    name = LIBRARY_SETS.key(request)
    if name.startswith("manage/") or name.endswith(_RESERVED_SUFFIXES):
        raise BadRequest(f"a set's name cannot start with manage/ or end with {', '.join(_RESERVED_SUFFIXES)}")
    before = LIBRARY_SETS.get(engine.view, name)
    library_set = update_set(before, request)
    previous_names = before.service_account_names if before else ()
    added: dict[str, LibraryAccount] = {}
    for username in library_set.service_account_names:
        if username not in previous_names:
            engine.system.get_health_tracker().require_reachable()
            normalized_dn = normalize_dn(await find_managed_account(engine, username))
            added[username] = LibraryAccount(
                set_name=name, normalized_dn=normalized_dn, passwords=Passwords.for_account(Account(username=username))
            )
    with engine.view.transaction() as tx:
        if LIBRARY_SETS.get(tx, name) != before:
            raise Unavailable("the set was modified concurrently")
        for username in set(previous_names).difference(library_set.service_account_names):
            _remove_account(engine, tx, username)
        for username, account in added.items():
            if ACCOUNTS.get(tx, hash_name(username)) is not None:
                raise BadRequest(f'"{username}" is already managed by the secrets engine')
            SCHEDULER.put(engine, tx, hash_name(username), account)
        LIBRARY_SETS.put(tx, name, before, library_set)
    await tx.commit()
    await _set_initial_passwords(engine, library_set)
    return None


async def _set_initial_passwords(engine: LDAPSecretsEngine, library_set: LibrarySet) -> None:
    errors: list[str] = []
    for username in library_set.service_account_names:
        try:
            await rotate_account(engine, hash_name(username))
        except BadRequest as error:
            errors.append(f'the set is stored, but "{username}" is unavailable until a retry succeeds: {error}')
    if errors:
        raise BadRequest(*errors)


def _remove_account(engine: LDAPSecretsEngine, tx: Transaction, username: str) -> None:
    account = ACCOUNTS.get(tx, hash_name(username))
    if account is not None and account.check_out is not None:
        raise BadRequest(f'"{username}" can\'t be deleted because it is currently checked out')
    SCHEDULER.put(engine, tx, hash_name(username), None)


async def _delete(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    """Delete a set, unless one of its accounts is checked out. The accounts keep their passwords."""
    name = LIBRARY_SETS.key(request)
    with engine.view.transaction() as tx:
        library_set = LIBRARY_SETS.get(tx, name)
        if library_set is not None:
            for username in library_set.service_account_names:
                _remove_account(engine, tx, username)
            LIBRARY_SETS.put(tx, name, library_set, None)
    await tx.commit()
    return None


ROTATE: Final = TaskType(SCHEDULER.task, partial(SCHEDULER.run_task, partial(rotate_account, is_task=True)))

PATHS = with_nested_listing(
    LIBRARY_SETS,
    LIBRARY_SETS.paths(
        "library/{name+}",
        fields={
            "name": Name("Name of the set."),
            "service_account_names": StringList(
                "Names of the accounts, as in `userattr`.", common=True, max_items=ACCOUNTS_MAX, ignores_null=True
            ),
            "ttl": Duration("Maximum duration of a check-out without renewal.", default=int(DAY_SECONDS), common=True),
            "max_ttl": Duration("Maximum duration of a check-out, including renewals.", default=int(DAY_SECONDS)),
            "disable_check_in_enforcement": Bool("Whether callers other than the borrower may check an account in."),
        },
        describe=msgspec.structs.asdict,
        write=_write,
        delete=_delete,
        has_create=True,
        help="Manage sets of accounts that callers check out.",
        list_help="List library sets.",
        title="Library set",
    ),
)
