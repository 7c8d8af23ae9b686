"""A restore leaves library sets as they are. A deleted one returns if no other record manages one of its accounts."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.ldap import root
from strongroom_node.engines.ldap.engine import LDAPSecretsEngine
from strongroom_node.engines.ldap.library import SCHEDULER
from strongroom_node.engines.ldap.records import (
    ACCOUNTS,
    CONFIG,
    LIBRARY_SETS,
    MANAGED_INDEX,
    ROLES,
    STATIC_ROLES,
    LibraryAccount,
    hash_name,
)
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.reservations import RESERVATION_PREFIX
from strongroom_node.sdk.restore.merges import keep_current_records
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


async def _merge_library(states: RestoreStates) -> None:
    library_sets = await keep_current_records(states, "library/", LIBRARY_SETS)
    accounts = {
        name: [ACCOUNTS.get(states.restored, hash_name(username)) for username in library_set.service_account_names]
        async for name, library_set in iter_time_sliced(library_sets.items())
    }
    await states.copy(ACCOUNTS.prefix)
    async for name, library_set in iter_time_sliced(library_sets.items()):
        try:
            with states.restored.transaction() as tx:
                for account in filter(None, accounts[name]):
                    _add_account(tx, account)
                LIBRARY_SETS.put(tx, name, None, library_set)
        except BadRequest:
            states.report(Outcome.STILL_DELETED, f"library/{name}")
        else:
            states.report(Outcome.RETURNED, f"library/{name}")


def _add_account(tx: Transaction, account: LibraryAccount) -> None:
    """Store an account as if it were new: a check-in may have replaced its password. Raises BadRequest."""
    username = account.passwords.current_account.username
    if ACCOUNTS.get(tx, hash_name(username)) is not None:  # its entry has moved, so the index has another DN
        raise BadRequest(f'"{username}" is already managed by the secrets engine')
    passwords = Passwords.for_account(Account(username=username))
    ACCOUNTS.put(tx, hash_name(username), None, replace(account, passwords=passwords, check_out=None))


async def _schedule_initial_passwords(engine: LDAPSecretsEngine, _current: StorageView) -> None:
    async for key, account in iter_time_sliced((await ACCOUNTS.load_all(engine.view)).items()):
        if not account.passwords.changed_at and engine.system.get_task(SCHEDULER.task, key) is None:
            with engine.view.transaction() as tx:
                engine.system.schedule(tx, SCHEDULER.task, key, engine.system.now())
            await tx.commit()


RESTORE_RULES: Final = RestoreRules(
    roles={"role/": ROLES},
    returning={"config": CONFIG, "static-role/": STATIC_ROLES},
    credentials=(MANAGED_INDEX,),
    leased=(RESERVATION_PREFIX,),
    cancelable_tasks={root.SCHEDULER.task: CONFIG},
    merged=(LIBRARY_SETS.prefix, ACCOUNTS.prefix),
    merge=_merge_library,
    finish=_schedule_initial_passwords,
)
