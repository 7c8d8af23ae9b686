"""Decide whose approvals count, from the current state of entities and groups."""

from collections.abc import Iterable, Mapping

from strongroom_node.core.approvals.records import Participant, PendingRequest, RequiredFactor
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.token import TokenEntry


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

    def is_same_entity(self, first: Participant, second: Participant) -> bool:
        """Return whether two participants currently resolve to the same entity, for example after an entity merge."""
        return bool(first.entity_id) and self._resolve_id(first) == self._resolve_id(second)

    def is_member(self, participant: Participant, factor: RequiredFactor) -> bool:
        """Return whether a participant's entity is enabled and is, directly or indirectly, in a group of the factor.

        The groups are looked up in the policy's namespace. A tenant could otherwise create a group of the same name.
        """
        context = self._resolve_context(participant, factor.namespace)
        if context is None:
            return False
        store = self._stores[factor.namespace]
        groups = (*map(store.get_group_by_name, factor.group_names), *map(store.get_group, factor.group_ids))
        member_group_ids = {group.id for group in context.groups}
        return any(group is not None and group.id in member_group_ids for group in groups)

    def may_approve(self, participant: Participant, pending: PendingRequest, factor: RequiredFactor) -> bool:
        """Return whether a participant's approval would count for a factor."""
        is_excluded = not factor.self_authorization and self.is_same_entity(participant, pending.requester)
        return not is_excluded and self.is_member(participant, factor)

    def list_counted_authorizations(self, pending: PendingRequest, factor: RequiredFactor) -> list[Participant]:
        """Return the authorizations that count for a factor now, at most one for each entity."""
        approvers_by_entity: dict[tuple[str, str], Participant] = {}
        for approver in pending.authorizations:
            if self.may_approve(approver, pending, factor):
                approvers_by_entity.setdefault(self._resolve_id(approver), approver)
        return list(approvers_by_entity.values())

    def is_approved(self, pending: PendingRequest, factors: Iterable[RequiredFactor]) -> bool:
        """Return whether a request is not denied, and has enough authorizations for each of these factors."""
        return pending.denial is None and all(
            len(self.list_counted_authorizations(pending, factor)) >= factor.approvals for factor in factors
        )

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
