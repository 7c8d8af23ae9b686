"""Offboard an entity: one transaction invalidates its tokens, and a resumable revocation removes what it holds."""

import asyncio
import math
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_node.core.dependencies import DescendantAccess
from strongroom_node.core.offboarding import search
from strongroom_node.core.offboarding.holdings import Holdings, NamespaceStores, Person, find_holdings
from strongroom_node.identity import offboarding
from strongroom_node.identity.offboarding import Offboarding
from strongroom_node.identity.records import Entity
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.tasks import Task
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.record import decode_entry, is_alive
from strongroom_node.tokens.roles import ROLES
from strongroom_storage.transaction import Transaction

TASK_KIND: Final = "offboard"

RESPONSE_WAIT_SECONDS: Final = 10.0
"""How long a request revokes before it leaves the rest to the task. It is well below the timeouts of clients."""

TASK_DELAY_SECONDS: Final = RESPONSE_WAIT_SECONDS
"""When the task starts. It always runs, and so also finds what the person's requests in flight have created."""

_log = structlog.get_logger("identity")


class OffboardingService:
    """Offboards one namespace's entities. `schedule` stores the task of an entity ID on the `sys/` mount."""

    def __init__(
        self,
        namespace: Namespace,
        identity: IdentityStore,
        descendants: DescendantAccess,
        schedule: Callable[[Transaction, str, Task], None],
        now: Callable[[], float],
    ) -> None:
        self._namespace = namespace
        self._identity = identity
        self._descendants = descendants
        self._schedule = schedule
        self._now = now

    def start(self, tx: Transaction, entity: Entity, excluded_namespace_ids: Collection[str] = ()) -> Entity:
        """Disable an entity, invalidate its tokens and schedule the revocation of the rest."""
        now = self._now()
        self._schedule(tx, entity.id, Task(at=now + TASK_DELAY_SECONDS))
        return offboarding.begin(tx.for_view(self._identity.view), entity, now, excluded_namespace_ids)

    async def repeat(self, entity_id: str, lost: Offboarding) -> None:
        """Repeat an offboarding that a failover or a recovery has lost, unless this cluster has it already."""
        with self._identity.view.transaction() as tx:
            if offboarding.restore(tx, entity_id, replace(lost, time=self._now())):
                self._schedule(tx, entity_id, Task(at=self._now() + TASK_DELAY_SECONDS))
        await tx.commit()
        await self.finish(entity_id)

    async def finish(self, entity_id: str) -> bool:
        """Run a pending revocation for up to `RESPONSE_WAIT_SECONDS`. Return whether it is complete."""
        if self._is_pending(entity_id):
            with suppress(TimeoutError):
                async with asyncio.timeout(RESPONSE_WAIT_SECONDS):
                    await self.revoke_holdings(entity_id)
        return not self._is_pending(entity_id)

    def _is_pending(self, entity_id: str) -> bool:
        record = offboarding.get(self._identity.view, entity_id)
        return record is not None and record.is_pending

    async def revoke_holdings(self, entity_id: str) -> None:
        """Revoke what an offboarded entity holds here and in the descendants. It may be interrupted and repeated."""
        record = offboarding.get(self._identity.view, entity_id)
        if record is None:
            return
        person = self._build_person(entity_id, record)
        excluded_ids = frozenset(record.excluded_namespace_ids)
        own_token_keys: list[str] = []
        async for namespace_id in self._descendants.iter_subtree_ids():
            with suppress(NotFound), self._descendants.keep_open(namespace_id) as stores:  # it may have been deleted
                holdings = await find_holdings(stores, person)
                own_token_keys += [entry.key for entry in holdings.tokens]
                if namespace_id not in excluded_ids:
                    await _withdraw(stores, person, holdings)
        # The tokens go last, because the shares and requests of their descendants are found through them.
        with self._descendants.keep_open(self._namespace.id) as stores:
            await stores.tokens.revoke(*own_token_keys)
        with self._identity.view.transaction() as tx:
            if record.is_pending and offboarding.get(tx, entity_id) == record:  # otherwise it was offboarded again
                offboarding.put(tx, entity_id, replace(record, is_pending=False))
        if await tx.commit():
            _log.info("entity offboarded", entity=entity_id, tokens=len(own_token_keys))

    async def build_indexes(self) -> None:
        """Index the tokens and leases by entity, here and in the descendants that lack the index."""
        async for namespace_id in self._descendants.iter_subtree_ids():
            with suppress(NotFound), self._descendants.keep_open(namespace_id) as stores:
                await search.build_index(stores.scope)

    async def list_distinct_tokens(self, entity_id: str) -> list[TokenEntry]:
        """Return an entity's valid service tokens: the last to expire for each role and set of policies."""
        latest: dict[tuple[str, ...], TokenEntry] = {}
        with self._descendants.keep_open(self._namespace.id) as stores:
            async for entry in search.iter_records(stores.scope, "token", [entity_id], decode_entry):
                is_own = entry.entity_id == entity_id and self._identity.is_current(entity_id, entry.entity_generation)
                if is_own and is_alive(entry, self._now()):
                    key = (entry.role, *entry.policies)
                    latest[key] = max(entry, latest.get(key, entry), key=lambda each: each.expire_time or math.inf)
        return list(latest.values())

    def is_token_role_open(self, name: str) -> bool:
        """Return whether a token role turns its callers' policies into periodic orphans, which offboarding misses."""
        role = ROLES.get(self._descendants.open(self._namespace.id).tokens.view, name)
        return role is not None and role.orphan and role.token_period > 0 and not role.restricts_policies

    def _build_person(self, entity_id: str, record: Offboarding) -> Person:
        entity_ids = frozenset((entity_id, *record.merged_ids))
        person = Person(self._namespace.token_namespace_id, entity_ids)
        person.generations = {each: self._identity.get_generation(each) for each in entity_ids}
        if self._identity.is_active(entity_id):
            person.until = record.time
        return person


async def _withdraw(stores: NamespaceStores, person: Person, holdings: Holdings) -> None:
    """Remove everything but the person's own tokens, whose revocation includes their descendants and leases."""
    await stores.tokens.revoke(
        *(entry.key for entry in holdings.wrapping_tokens), *(entry.key for entry, _ in holdings.shares)
    )
    approvals = stores.approvals
    for key in [pending.key for pending in holdings.requests]:
        with approvals.store.view.transaction() as tx:
            if (pending := approvals.store.get_in_transaction(tx, key)) is not None:
                approvals.store.remove_in_transaction(tx, pending)
                approvals.emit_event(tx, "withdraw", pending, pending.requester)
        await tx.commit()
    for key in [pending.key for pending in holdings.approved_requests]:
        with approvals.store.view.transaction() as tx:
            if (pending := approvals.store.get_in_transaction(tx, key)) is not None:
                authorizations = tuple(each for each in pending.authorizations if not person.has_acted(each))
                approvals.store.put_in_transaction(tx, replace(pending, authorizations=authorizations))
        await tx.commit()
    # A lease that has expired is being revoked already, and scheduling it again would reset its backoff.
    now = stores.leases.now()
    await stores.leases.schedule_revocation(*(lease.id for lease in holdings.batch_leases if lease.expire_time > now))
