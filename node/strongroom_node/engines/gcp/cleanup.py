"""Delete the unreferenced GCP objects in an account's inventory: role grants, keys, and a roleset's service account.

The inventory is the write-ahead record of what the mount has created for one service account. Cleanup runs at the end
of each change, and as a task in case the node stops. An entry is removed from the inventory once its object is deleted.
An object that GCP does not find may still be propagating, so its entry stays until `consistent_at`.
"""

from collections.abc import Awaitable, Callable, Iterable
from enum import Enum, auto
from functools import partial
from typing import Final, NamedTuple

import structlog
from msgspec.structs import replace

from strongroom_node.engines.gcp import policies
from strongroom_node.engines.gcp.bindings import canonicalize_bindings, merge_bindings, subtract_bindings
from strongroom_node.engines.gcp.engine import PROPAGATION_SECONDS_MAX, REQUEST_DURATION_SECONDS_MAX, GCPSecretsEngine
from strongroom_node.engines.gcp.records import (
    IMPORTED_TAG,
    INVENTORIES,
    ROLESETS,
    AccountInventory,
    Bindings,
    ManagedAccount,
)
from strongroom_node.engines.gcp.resources import parse_resource
from strongroom_node.sdk.cloud.gcp import iam as gcp_iam
from strongroom_node.sdk.cloud.gcp.iam import AccountName, KeyResource, is_not_found
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.connections import OPERATION_REVOKE
from strongroom_node.sdk.errors import BadRequest, RequestError, SystemRejected, SystemUnreachable
from strongroom_node.sdk.rotation import root as root_rotation
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

POLL_INTERVAL_SECONDS: Final = 60.0
"""How often cleanup polls for an object that is not yet visible in GCP."""
CONFLICT_RETRY_TIMEOUT_SECONDS: Final = 20.0
CLOCK_SKEW_SECONDS: Final = 30.0
"""The allowed skew between this node's clock and the creation times that GCP reports."""
DELETED_ACCOUNT_PURGE_SECONDS: Final = 60 * 86400.0
"""Time within which GCP itself removes a deleted account from all policies. Cleanup gives up after that."""

_log = structlog.get_logger("gcp")


class AccountState(Enum):
    """Whether an inventory's email identifies the expected service account in GCP, none, or a different one."""

    EXPECTED = auto()
    MISSING = auto()
    REPLACED = auto()


class Garbage(NamedTuple):
    """The entries of an inventory that no record needs."""

    grants: Bindings
    key_ids: tuple[str, ...]
    key_creation_attempt_times: tuple[float, ...]
    """Unix times of the key creation requests whose responses may have been lost."""
    includes_account: bool


def find_garbage(inventory: AccountInventory, referencing_records: dict[str, ManagedAccount]) -> Garbage:
    """Return the inventory entries that no record needs. `referencing_records` is keyed by storage key."""
    bindings = (canonicalize_bindings(record.bindings) for record in referencing_records.values())
    needed_keys = {
        record.token_key.private_key_id for record in referencing_records.values() if record.token_key is not None
    }
    return Garbage(
        grants=subtract_bindings(
            inventory.grants, merge_bindings(pair for record_bindings in bindings for pair in record_bindings.items())
        ),
        key_ids=tuple(key_id for key_id in inventory.key_ids if key_id not in needed_keys),
        key_creation_attempt_times=inventory.key_creation_attempt_times,
        includes_account=bool(inventory.creation_tag)
        and not any(key.startswith(ROLESETS.prefix) for key in referencing_records),
    )


def was_created_during_attempt(key: KeyResource, attempts: Iterable[float]) -> bool:
    """Return whether GCP generated a key during a request whose response was lost. `attempts` are the request times."""
    if key.key_origin != "GOOGLE_PROVIDED" or key.valid_after_time is None:
        return False
    created_at = key.valid_after_time.timestamp()
    return any(-CLOCK_SKEW_SECONDS <= created_at - attempt <= REQUEST_DURATION_SECONDS_MAX for attempt in attempts)


class _CleanupRun:
    """One pass over an inventory's garbage. A rejected step does not stop the others."""

    def __init__(self, engine: GCPSecretsEngine, inventory: AccountInventory) -> None:
        self._engine, self._gcp, self._inventory = engine, engine.gcp, inventory
        self._now = engine.system.now()
        self._is_propagation_complete = self._now >= inventory.consistent_at
        self._account_state = AccountState.EXPECTED
        self.errors: list[CloudError] = []

    async def delete(self, garbage: Garbage) -> None:
        """Delete the garbage. The account is deleted last, because GCP renames a deleted account in all policies."""
        await self._identify_account()
        for resource, roles in garbage.grants.items():
            await self._try_step(partial(self._remove_roles, resource, roles))
        if garbage.includes_account:
            await self._try_step(self._delete_account)
            return
        for key_id in garbage.key_ids:
            await self._try_step(partial(self._delete_key, key_id))
        if garbage.key_creation_attempt_times:
            await self._try_step(self._delete_orphaned_keys)

    async def _try_step(self, step: Callable[[], Awaitable[None]]) -> None:
        try:
            await step()
        except CloudError as error:
            self.errors.append(error)

    async def _identify_account(self) -> None:
        inventory = self._inventory
        try:
            account = await gcp_iam.fetch_account(self._gcp, inventory.name)
        except CloudError as error:
            if not is_not_found(error):
                raise
            self._account_state = AccountState.MISSING
            return
        if not inventory.unique_id and (
            inventory.creation_tag == IMPORTED_TAG or inventory.creation_tag in account.description
        ):
            self._inventory = replace(inventory, unique_id=account.unique_id)
        elif inventory.unique_id != account.unique_id:
            self._account_state = AccountState.REPLACED

    async def _update_inventory(self, edit: Callable[[AccountInventory], AccountInventory]) -> None:
        await self._engine.commit_inventory_edit(self._inventory.name, edit)

    async def _remove_roles(self, name: str, roles: tuple[str, ...]) -> None:
        inventory, resource, rest = self._inventory, parse_resource(name), self._gcp.rest
        members = {f"deleted:serviceAccount:{inventory.email}?uid={inventory.unique_id}"}
        if self._account_state is not AccountState.REPLACED:
            members.add(f"serviceAccount:{inventory.email}")

        async def remove() -> bool:
            policy = await policies.fetch_policy(self._gcp, resource)
            if policy.list_roles(members).isdisjoint(roles):
                return False
            await self._engine.system.require_active()
            await policies.write_policy(self._gcp, resource, policy.remove_roles(members, roles))
            return True

        try:
            deadline = rest.compute_deadline(CONFLICT_RETRY_TIMEOUT_SECONDS)
            is_removed = await policies.retry_edit(
                self._gcp, remove, is_pending=policies.is_conflict, deadline=deadline
            )
        except CloudError as error:
            is_purged = (
                self._account_state is not AccountState.EXPECTED
                and self._now > inventory.consistent_at + DELETED_ACCOUNT_PURGE_SECONDS
            )
            if not (is_not_found(error) or is_purged):
                raise
            is_removed = False
        if is_removed or self._is_propagation_complete:
            await self._update_inventory(
                lambda stored: replace(stored, grants=subtract_bindings(stored.grants, {name: roles}))
            )

    async def _delete_account(self) -> None:
        inventory = self._inventory
        if self._account_state is AccountState.EXPECTED:
            await self._engine.system.require_active()
            url = AccountName(inventory.project, inventory.unique_id).build_url()  # no other account ever has this ID
            try:
                await self._gcp.call("DELETE", url, operation=f"delete the account {inventory.email}")
            except CloudError as error:
                if is_not_found(error):
                    return  # the next pass decides whether it is deleted or still propagating
                raise
        elif self._account_state is AccountState.MISSING and not self._is_propagation_complete:
            return
        await self._update_inventory(
            lambda stored: replace(stored, creation_tag="", key_ids=(), key_creation_attempt_times=(), leased_keys={})
        )

    async def _delete_key(self, key_id: str) -> None:
        await self._engine.system.require_active()
        if await gcp_iam.delete_key(self._gcp, self._inventory.name, key_id) or self._is_propagation_complete:
            await self._update_inventory(
                lambda stored: replace(stored, key_ids=tuple(sorted({*stored.key_ids} - {key_id})))
            )

    async def _delete_orphaned_keys(self) -> None:
        """Delete the keys of a roleset's account that nothing references because the creation response was lost."""
        inventory, system = self._inventory, self._engine.system
        recorded_key_ids = {
            *inventory.key_ids,
            *(key_id for key_id, lease in inventory.leased_keys.items() if system.has_lease(lease)),
        }
        for key in (
            await gcp_iam.list_keys(self._gcp, inventory.name) if self._account_state is AccountState.EXPECTED else ()
        ):
            if key.id not in recorded_key_ids and was_created_during_attempt(key, inventory.key_creation_attempt_times):
                await system.require_active()
                await gcp_iam.delete_key(self._gcp, inventory.name, key.id)
        if expired_attempts := {
            attempt
            for attempt in inventory.key_creation_attempt_times
            if self._now >= attempt + PROPAGATION_SECONDS_MAX
        }:
            await self._update_inventory(
                lambda stored: replace(
                    stored, key_creation_attempt_times=tuple({*stored.key_creation_attempt_times} - expired_attempts)
                )
            )


def _find_referencing_records(
    source: StorageView | Transaction, inventory: AccountInventory
) -> dict[str, ManagedAccount]:
    records = {key: source.get_cached(key, ROLESETS.decode) for key in inventory.record_keys}
    return {key: record for key, record in records.items() if record is not None and record.email == inventory.email}


async def clean_up(engine: GCPSecretsEngine, email: str) -> bool:
    """Delete an account's garbage, and return whether none is left. The caller holds the account's lock.

    If GCP rejects a step, the other steps still run, and then the first CloudError is raised.
    """
    if (inventory := INVENTORIES.get(engine.view, email)) is None:
        return True
    if any(garbage := find_garbage(inventory, _find_referencing_records(engine.view, inventory))):
        run = _CleanupRun(engine, inventory)
        await run.delete(garbage)
        if run.errors:
            raise run.errors[0]
    with engine.view.transaction() as tx:
        inventory = INVENTORIES.get(tx, email) or inventory
        # A record may have stopped using the account in the meantime.
        referencing_records = _find_referencing_records(tx, inventory)
        is_clean = not any(find_garbage(inventory, referencing_records))
        INVENTORIES.put(
            tx,
            email,
            inventory,
            None
            if is_clean and not referencing_records
            else replace(inventory, record_keys=tuple(referencing_records)),
        )
        if is_clean:
            engine.system.schedule(tx, TASK.name, email, 0)
    await tx.commit()
    return is_clean


async def try_cleanup(engine: GCPSecretsEngine, email: str) -> list[str]:
    """Run `clean_up` for a request, and return a warning if it fails. The task must be scheduled already."""
    try:
        await clean_up(engine, email)
    except RequestError as error:
        return [f"the cleanup of {email} failed, and is retried in the background: {error}"]
    return []


def schedule_cleanup(engine: GCPSecretsEngine, tx: Transaction, email: str, delay_seconds: float) -> None:
    """Schedule the cleanup of an account in a transaction."""
    engine.system.schedule(tx, TASK.name, email, engine.system.now() + delay_seconds)


async def clean_up_mount(engine: GCPSecretsEngine) -> None:
    """Delete everything that the mount has created, because it is being disabled. Log what remains."""
    unreachable_reason = ""
    for email in INVENTORIES.names(engine.view):
        async with engine.lock(email):
            if (inventory := INVENTORIES.get(engine.view, email)) is None:
                continue
            await engine.commit_inventory_edit(inventory.name, partial(replace, record_keys=()))
            reason = unreachable_reason or "a new object is not yet visible in GCP"
            try:
                if not unreachable_reason and await clean_up(engine, email):
                    continue
            except (CloudError, SystemRejected, BadRequest) as error:
                reason = str(error)
            except SystemUnreachable as error:
                reason = unreachable_reason = str(error)  # further calls would only add their timeouts
            if any(garbage := find_garbage(engine.get_inventory(inventory.name), {})):
                leftovers = {"roles": garbage.grants, "keys": garbage.key_ids, "is_roleset": garbage.includes_account}
                _log.error(
                    "gcp cleanup incomplete; objects remain",
                    mount=engine.mount.path,
                    account=email,
                    reason=reason,
                    **leftovers,
                )
    await root_rotation.tear_down(engine)


async def _run_task(engine: GCPSecretsEngine, email: str) -> float | None:
    async with engine.lock(email):
        with engine.system.get_health_tracker().track_call(OPERATION_REVOKE):
            return None if await clean_up(engine, email) else engine.system.now() + POLL_INTERVAL_SECONDS


TASK: Final = TaskType("clean-up", _run_task)
