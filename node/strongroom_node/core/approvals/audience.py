"""The audience of a request's events: its requester and its approver groups.

An event carries its audience, because the request may be gone when a subscriber reads the event.
"""

from itertools import islice
from typing import Final

from strongroom_node.core.approvals.approvers import Approvers
from strongroom_node.core.approvals.records import Participant, PendingRequest

EVENT_PATH: Final = "sys/control-group/request"

GROUPS_MAX: Final = 64
"""The number of approver groups in an audience. They take about 3 KiB, which is less than an event's metadata may."""


def list_audience(approvers: Approvers, pending: PendingRequest) -> tuple[str, ...]:
    """Return the requester's token and entities, and the first approver groups, each as `kind:namespace:ID`."""
    entities = (f"entity:{each.namespace}:{each.entity_id}" for each in (pending.requester, *pending.creators))
    groups = (
        f"group:{factor.namespace}:{group_id}"
        for factor in pending.factors
        for group_id in approvers.list_group_ids(factor)
    )
    return (f"token::{pending.requester_token_key}", *entities, *islice(dict.fromkeys(groups), GROUPS_MAX))


def is_in_audience(
    approvers: Approvers, audience: tuple[str, ...], caller: Participant, token_key: str, *, may_authorize: bool
) -> bool:
    """Return whether a caller is the requester, or is now a member of an approver group and may authorize requests."""
    group_ids_by_namespace: dict[str, set[str]] = {}
    for item in audience:
        kind, namespace, item_id = item.split(":", 2)
        if kind == "group":
            group_ids_by_namespace.setdefault(namespace, set()).add(item_id)
            continue
        requester = Participant(item_id, "", namespace, 0.0)
        if item_id == token_key if kind == "token" else approvers.is_same_entity(caller, requester):
            return True
    return may_authorize and any(
        not group_ids.isdisjoint(approvers.index_members([caller], namespace))
        for namespace, group_ids in group_ids_by_namespace.items()
    )
