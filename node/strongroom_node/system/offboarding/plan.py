"""Count what an offboarding would revoke, as far as the caller could count it with the ordinary tools.

`sys/leases/owners` attributes only an entity's own tokens and their leases to it, and only in its own namespace. Who
created the other holdings is known only to a caller that may search the audit log.
"""

from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.core.components import Components
from strongroom_node.core.denied_objects import is_object_denied
from strongroom_node.core.offboarding.holdings import Holdings, Person, find_holdings
from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.expiration.owners import derive_owner, get_token_origin
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.system.offboarding.access import Access, iter_subtree_access
from strongroom_node.system.usage.lease_owners import LeaseFilter
from strongroom_node.system.usage.query import format_time
from strongroom_node.tokens.record import is_alive

_OWN_KINDS: Final = ("tokens", "leases")
_TRACED_KINDS: Final = ("child_tokens", "wrapped_responses", "shares", "requests", "approvals")


@dataclass(slots=True)
class Plan:
    """The visible holdings. `counts` lacks the kinds that the caller may not see."""

    is_traced: bool
    """Whether the caller may learn who created a token, a share or a request."""
    counts: dict[str, int] = field(default_factory=dict)
    surviving_tokens: list[dict[str, Any]] = field(default_factory=list)

    def describe_counts(self) -> dict[str, int | None]:
        """Return the count of each kind, or None."""
        return {kind: self.counts.get(kind) for kind in (*_OWN_KINDS, *_TRACED_KINDS)}


async def build_plan(home: Access, request: Request, person: Person) -> Plan:
    """Count a person's holdings in their namespace and its descendants."""
    plan = Plan(is_traced=home.authorizer.is_root or home.may_search_audit_log())
    if not home.may_list_owners():
        return plan
    plan.counts = dict.fromkeys((*_OWN_KINDS, *(_TRACED_KINDS if plan.is_traced else ())), 0)
    async with aclosing(iter_subtree_access(home.components, request)) as subtree:
        async for access in subtree:
            holdings = await find_holdings(access.components, person)
            if not plan.is_traced:
                await _count_own(plan, access, holdings, [entry.key for entry in holdings.tokens])
                break
            if access.may_list_owners():
                await _count_own(plan, access, holdings, list(person.token_keys))
                await _count_traced(plan, access, holdings, home.components)
    return plan


async def _count_own(plan: Plan, access: Access, holdings: Holdings, token_keys: list[str]) -> None:
    components = access.components
    lease_filter = LeaseFilter(access.authorizer)
    plan.counts["tokens"] += len(await _select_visible(access, holdings.tokens))
    async for lease in iter_time_sliced(holdings.batch_leases):
        plan.counts["leases"] += not lease_filter.is_denied(lease.id, lease.path)
    index = components.scope.view("lease/token/")
    async for token_key in iter_time_sliced(token_keys):
        async for names in iter_key_pages(index, token_key, FOREGROUND_DELAY_FACTOR):
            for lease_id in filter(None, (index.get(f"{token_key}/{name}") for name in names)):
                path = lease_id.decode().rpartition("/")[0]
                plan.counts["leases"] += not lease_filter.is_denied(lease_id.decode(), path)


async def _count_traced(plan: Plan, access: Access, holdings: Holdings, home: Components) -> None:
    components = access.components
    plan.counts["child_tokens"] += len(await _select_visible(access, holdings.child_tokens))
    plan.counts["wrapped_responses"] += len(await _select_visible(access, holdings.wrapping_tokens))
    paths_by_kind = {
        "shares": [share.path.removeprefix(components.namespace.path) for _, share in holdings.shares],
        "requests": [pending.path for pending in holdings.requests],
        "approvals": [pending.path for pending in holdings.approved_requests],
    }
    for kind, paths in paths_by_kind.items():
        async for path in iter_time_sliced(paths):
            plan.counts[kind] += not is_object_denied(access.authorizer, path)
    prefix = components.namespace.path.removeprefix(home.namespace.path)
    async for entry in iter_time_sliced(await _select_visible(access, holdings.surviving_tokens)):
        if access.may_list_leases(derive_owner(get_token_origin(entry), components.mounts.all())):
            plan.surviving_tokens.append(
                {
                    "kind": "token",
                    "display_name": entry.display_name,
                    "policies": list(entry.policies),
                    "path": prefix + entry.path,
                    "last_time": format_time(entry.creation_time),
                    "lease_id": entry.lease_id,
                    "expire_time": format_time(entry.expire_time),
                }
            )


async def _select_visible(access: Access, entries: list[TokenEntry]) -> list[TokenEntry]:
    lease_filter = LeaseFilter(access.authorizer)
    now = access.components.now()
    return [
        entry
        async for entry in iter_time_sliced(entries)
        if is_alive(entry, now) and not lease_filter.is_denied(entry.lease_id, entry.path)
    ]
