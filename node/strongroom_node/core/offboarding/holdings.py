"""Find what a person holds in one namespace: tokens, leases, wrapped responses, shares, requests and approvals."""

import math
from dataclasses import dataclass, field
from typing import Protocol

from strongroom_node.core.approvals.records import Participant, PendingRequest
from strongroom_node.core.approvals.step import ApprovalStep
from strongroom_node.core.offboarding.search import iter_records
from strongroom_node.core.shares import Share
from strongroom_node.core.wrapping import ResponseWrapper
from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.lease_index.lease import Lease, decode_lease
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.policies import RESPONSE_WRAPPING_POLICY
from strongroom_node.tokens.record import decode_entry
from strongroom_node.tokens.store import TokenStore
from strongroom_storage.scope import Scope


class NamespaceStores(Protocol):
    """The components of a namespace in which a person can hold something."""

    @property
    def namespace(self) -> Namespace:
        """Return the namespace."""

    @property
    def scope(self) -> Scope:
        """Return its part of the store."""

    @property
    def tokens(self) -> TokenStore:
        """Return its tokens."""

    @property
    def leases(self) -> LeaseStore:
        """Return its leases."""

    @property
    def wrapping(self) -> ResponseWrapper:
        """Return its wrapped responses and shares."""

    @property
    def approvals(self) -> ApprovalStep:
        """Return its requests that wait for approval."""


@dataclass(slots=True)
class Person:
    """The entity whose holdings are searched. `namespace_id` is its namespace, as in `TokenEntry.namespace`.

    If the entity was enabled again after its offboarding, `generations` and `until` exclude what it has obtained since.
    """

    namespace_id: str
    entity_ids: frozenset[str]
    generations: dict[str, int] = field(default_factory=dict)
    until: float = math.inf
    token_keys: set[str] = field(default_factory=set)
    """The person's tokens and their descendants, in the namespaces that were searched so far."""

    def is_entity(self, namespace_id: str, entity_id: str) -> bool:
        """Return whether an ID is the person's. An import can give an entity of another namespace the same ID."""
        return namespace_id == self.namespace_id and entity_id in self.entity_ids

    def owns_token(self, entry: TokenEntry) -> bool:
        """Return whether a token has the person's entity, and is not from a later generation."""
        generation = self.generations.get(entry.entity_id, math.inf)
        return self.is_entity(entry.namespace, entry.entity_id) and entry.entity_generation < generation

    def has_acted(self, participant: Participant) -> bool:
        """Return whether a requester or an approver is the person."""
        return self.is_entity(participant.namespace, participant.entity_id) and participant.time <= self.until


@dataclass(slots=True)
class Holdings:
    """What a person holds in one namespace."""

    tokens: list[TokenEntry] = field(default_factory=list)
    """The service tokens with the person's entity."""
    child_tokens: list[TokenEntry] = field(default_factory=list)
    """The descendants of those tokens that have another entity or none."""
    surviving_tokens: list[TokenEntry] = field(default_factory=list)
    """The tokens that the person has created, and that do not descend from one of theirs. They are not revoked."""
    batch_leases: list[Lease] = field(default_factory=list)
    """The leases of the person's batch tokens, which have no parent whose revocation would include them."""
    wrapping_tokens: list[TokenEntry] = field(default_factory=list)
    shares: list[tuple[TokenEntry, Share]] = field(default_factory=list)
    requests: list[PendingRequest] = field(default_factory=list)
    approved_requests: list[PendingRequest] = field(default_factory=list)
    """The open requests of others that the person has approved."""


async def find_holdings(stores: NamespaceStores, person: Person) -> Holdings:
    """Search one namespace, and add to `person.token_keys`. Search a namespace before its descendants."""
    holdings = Holdings()
    await _find_tokens(stores, person, holdings)
    async for lease in iter_records(stores.scope, "lease", person.entity_ids, decode_lease):
        if _is_batch_lease_of(person, stores.namespace, lease) and lease.issue_time <= person.until:
            holdings.batch_leases.append(lease)
    found_keys = {entry.key for entry, _ in holdings.shares}
    async for sender in iter_time_sliced((*person.entity_ids, *person.token_keys)):  # links of 0.5.0 have no creators
        shares = [pair for pair in stores.wrapping.list_shares(sender) if pair[0].key not in found_keys]
        holdings.shares += [(entry, share) for entry, share in shares if share.shared_at <= person.until]
    store = stores.approvals.store
    async for key in iter_time_sliced(store.list_keys()):
        if (pending := store.find_by_key(key)) is None:
            continue
        if person.has_acted(pending.requester) or pending.requester_token_key in person.token_keys:
            holdings.requests.append(pending)
        elif any(map(person.has_acted, pending.authorizations)):
            holdings.approved_requests.append(pending)
    return holdings


async def _find_tokens(stores: NamespaceStores, person: Person, holdings: Holdings) -> None:
    created_tokens = []
    async for entry in iter_records(stores.scope, "token", person.entity_ids, decode_entry):
        if person.owns_token(entry):
            holdings.tokens.append(entry)
        elif not any(person.is_entity(*creator) for creator in entry.creators):
            continue
        elif entry.policies != (RESPONSE_WRAPPING_POLICY,):
            created_tokens.append(entry)
        elif entry.creation_time > person.until:
            continue
        elif (share := stores.wrapping.find_share(entry)) is None:
            holdings.wrapping_tokens.append(entry)
        elif stores.tokens.lookup_key(entry.key) is not None:
            holdings.shares.append((entry, share))
    person.token_keys.update(entry.key for entry in holdings.tokens)
    children_by_parent: dict[str, list[TokenEntry]] = {}
    for entry in created_tokens:
        children_by_parent.setdefault(entry.parent, []).append(entry)
    parent_keys = list(person.token_keys & children_by_parent.keys())
    async for parent_key in iter_time_sliced(parent_keys):  # the loop extends the list
        children = children_by_parent.pop(parent_key, [])
        holdings.child_tokens += children
        parent_keys += [child.key for child in children]
    person.token_keys.update(parent_keys)
    holdings.surviving_tokens = [entry for entry in created_tokens if entry.key not in person.token_keys]


def _is_batch_lease_of(person: Person, namespace: Namespace, lease: Lease) -> bool:
    if lease.guest_entity is not None:
        return person.is_entity(*lease.guest_entity)
    origin = lease.batch_token_origin
    return origin is not None and person.is_entity(namespace.token_namespace_id, origin[0])
