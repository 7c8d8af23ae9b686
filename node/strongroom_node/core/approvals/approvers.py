"""Decide whose approvals count, from the current state of entities and groups."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from strongroom_node.core.approvals.membership import index_members
from strongroom_node.core.approvals.records import Participant, PendingRequest, RequiredFactor
from strongroom_node.identity.display_names import find_display_name
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.token import TokenEntry


class Tally(NamedTuple):
    """The approvals that count now: their number for each factor, and the approvers who count for any factor."""

    counts: list[int]
    approvers: list[Participant]
    is_approved: bool


class Approvers:
    """Resolves the identities of the participants (requesters, approvers, deniers) in control group requests.

    An instance serves one namespace. `stores` has the identity stores from the root namespace down to that one, keyed
    by namespace ID as in `TokenEntry.namespace`.
    """

    def __init__(self, stores: Mapping[str, IdentityStore]) -> None:
        self._stores = stores

    def identify(self, entry: TokenEntry, now: float, reason: str = "") -> Participant:
        """Return the caller with this token as a participant. Its entity ID is empty if it has no entity."""
        entity = self._stores[entry.namespace].get_entity(entry.entity_id)
        entity_id, name = ("", "") if entity is None else (entity.id, entity.name)
        return Participant(entity_id, name, entry.namespace, now, reason)

    def identify_creators(self, entry: TokenEntry) -> tuple[Participant, ...]:
        """Return the creators of a token as participants, at the time of its creation. A deleted entity has no name."""
        creators = []
        for namespace, entity_id in entry.creators:
            entity = self._stores[namespace].get_entity(entity_id)
            creators.append(
                Participant(entity_id, "" if entity is None else entity.name, namespace, entry.creation_time)
            )
        return tuple(creators)

    def format_name(self, participant: Participant) -> str:
        """Return a participant's name for people to read. It includes the entity's name, which no login can choose."""
        store = self._stores.get(participant.namespace)
        name = find_display_name(store.get_entity(participant.entity_id)) if store else ""
        return (
            participant.entity_name if name in {"", participant.entity_name} else f"{name} ({participant.entity_name})"
        )

    def is_same_entity(self, first: Participant, second: Participant) -> bool:
        """Return whether two participants currently resolve to the same entity, for example after an entity merge."""
        return bool(first.entity_id) and self._resolve_id(first) == self._resolve_id(second)

    def is_requester(self, participant: Participant, pending: PendingRequest) -> bool:
        """Return whether a participant has the entity of the requester's token, or of one of its creators."""
        return self._resolve_id(participant) in self._resolve_requester_ids(pending)

    def is_member(self, participant: Participant, factors: Sequence[RequiredFactor]) -> bool:
        """Return whether a participant's entity is enabled and is, directly or indirectly, in a group of any factor."""
        return any(self._match_members([participant], factors))

    def may_approve(self, participant: Participant, pending: PendingRequest) -> bool:
        """Return whether a participant's approval would count for any factor of a request."""
        return bool(self._list_approvable_factors(participant, pending))

    def needs_passkey(self, participant: Participant, pending: PendingRequest) -> bool:
        """Return whether a participant's approval would count for any factor that requires a passkey."""
        return any(factor.require_passkey for factor in self._list_approvable_factors(participant, pending))

    def _list_approvable_factors(self, participant: Participant, pending: PendingRequest) -> list[RequiredFactor]:
        tally = self.count_approvals(pending, pending.factors, [replace(participant, has_used_passkey=True)])
        return [factor for factor, count in zip(pending.factors, tally.counts, strict=True) if count]

    def count_approvals(
        self, pending: PendingRequest, factors: Sequence[RequiredFactor], approvers: Sequence[Participant]
    ) -> Tally:
        """Count the approvers whose approval is valid for each factor now. Merged entities count once."""
        approvers_by_entity: dict[tuple[str, str], Participant] = {}
        for approver in approvers:
            approvers_by_entity.setdefault(self._resolve_id(approver), approver)
        distinct_approvers = list(approvers_by_entity.values())
        requester_ids = self._resolve_requester_ids(pending)
        requester_bits = sum(1 << index for index, entity in enumerate(approvers_by_entity) if entity in requester_ids)
        passkey_bits = sum(approver.has_used_passkey << index for index, approver in enumerate(distinct_approvers))
        counts, counted_bits = [], 0
        for factor, member_bits in zip(factors, self._match_members(distinct_approvers, factors), strict=True):
            bits = member_bits if factor.self_authorization else member_bits & ~requester_bits
            if factor.require_passkey:
                bits &= passkey_bits
            counts.append(bits.bit_count())
            counted_bits |= bits
        return Tally(
            counts,
            [approver for index, approver in enumerate(distinct_approvers) if counted_bits >> index & 1],
            pending.denial is None and all(count >= f.approvals for count, f in zip(counts, factors, strict=True)),
        )

    def is_approved(self, pending: PendingRequest, factors: Sequence[RequiredFactor]) -> bool:
        """Return whether a request is not denied, and has enough authorizations for each of these factors."""
        return self.count_approvals(pending, factors, pending.authorizations).is_approved

    def _match_members(self, participants: Sequence[Participant], factors: Sequence[RequiredFactor]) -> Iterator[int]:
        """Yield a bit set for each factor, in which bit N is set if participant N is a member of one of its groups.

        The cost is the sum of the participants' memberships and the factors' groups, not their product.
        """
        bits_by_namespace: dict[str, dict[str, int]] = {}
        for factor in factors:
            if factor.namespace not in bits_by_namespace:
                bits_by_namespace[factor.namespace] = self.index_members(participants, factor.namespace)
            bits_by_group = bits_by_namespace[factor.namespace]
            member_bits = 0
            for group_id in self.list_group_ids(factor) if bits_by_group else ():
                member_bits |= bits_by_group.get(group_id, 0)
            yield member_bits

    def index_members(self, participants: Sequence[Participant], namespace: str) -> dict[str, int]:
        """Return the bit set of the participants in each group of a namespace, by the group's ID."""
        if len(participants) == 1:  # usually the caller, whose groups are cached
            context = self._resolve_context(participants[0], namespace)
            return {} if context is None else {group.id: 1 for group in context.groups}
        namespace_ids = list(self._stores)
        stores = list(self._stores.values())[: namespace_ids.index(namespace) + 1]
        return index_members(stores, [(namespace_ids.index(each.namespace), each.entity_id) for each in participants])

    def list_group_ids(self, factor: RequiredFactor) -> list[str]:
        """Return the IDs of a factor's groups that exist.

        The groups are looked up in the policy's namespace. A tenant could otherwise create a group of the same name.
        """
        store = self._stores[factor.namespace]
        groups = (*map(store.get_group_by_name, factor.group_names), *map(store.get_group, factor.group_ids))
        return [group.id for group in groups if group is not None]

    def _resolve_requester_ids(self, pending: PendingRequest) -> set[tuple[str, str]]:
        requesters = (pending.requester, *pending.creators)
        return {self._resolve_id(requester) for requester in requesters if requester.entity_id}

    def _resolve_id(self, participant: Participant) -> tuple[str, str]:
        entity = self._stores[participant.namespace].get_entity(participant.entity_id)
        return participant.namespace, participant.entity_id if entity is None else entity.id

    def _resolve_context(self, participant: Participant, namespace: str) -> IdentityContext | None:
        """Return a participant's identity in a namespace.

        Returns None if the participant has no active entity, or if its token is from a descendant of `namespace`.
        """
        namespace_ids = list(self._stores)
        participant_depth = namespace_ids.index(participant.namespace)
        target_depth = namespace_ids.index(namespace)
        if not participant.entity_id or participant_depth > target_depth:
            return None
        entity = self._stores[participant.namespace].resolve(participant.entity_id)
        if not entity.is_active:
            return None
        for namespace_id in namespace_ids[participant_depth + 1 : target_depth + 1]:
            # A guest is an entity of an ancestor namespace. This adds its groups in each descendant.
            entity = self._stores[namespace_id].resolve_guest(entity)
        return entity.context
