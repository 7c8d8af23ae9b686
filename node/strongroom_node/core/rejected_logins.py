"""End the memberships that a provider no longer reports for a caller whose login is rejected. See ADR 0137."""

from collections.abc import Iterable
from contextlib import suppress

import structlog

from strongroom_node.core.acl_resolver import ACLResolver
from strongroom_node.core.dependencies import DescendantAccess
from strongroom_node.identity import groups, memberships
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.policy.store import PolicyStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.internal._group_report import GroupReport
from strongroom_node.sdk.mount import Mount

_log = structlog.get_logger("identity")


async def apply_group_report(
    identity: IdentityStore, descendants: DescendantAccess, mount: Mount, report: GroupReport
) -> None:
    """Remove the caller from the external groups that a report lacks, so that earlier tokens lose their policies.

    If the caller could have chosen what the report lacks, the groups that restrict access remain.
    """
    entity = identity.get_entity_by_alias(mount.accessor, report.alias)
    alias = None if entity is None else entity.get_alias(mount.accessor)
    if entity is None or alias is None or not alias.has_spelling(report.alias):
        return
    group_ids = set(memberships.compute_external_changes(identity.view, mount.accessor, entity.id, report.groups)[1])
    is_other_role = report.role not in {"", (alias.metadata or {}).get("role")}
    if group_ids and (is_other_role or not report.is_complete):
        # A login on this mount restores its groups before MFA is checked, but one on another mount does not.
        kept_ids = await _select_restrictive_groups(descendants, group_ids, includes_mfa=len(entity.aliases) > 1)
        for group_id in kept_ids:
            _log.warning("rejected login keeps a restrictive group", entity=entity.id, group=group_id)
        group_ids -= kept_ids
    if group_ids:
        await identity.leave_unreported_groups(mount, entity.id, report.groups, only=group_ids)


async def _select_restrictive_groups(
    descendants: DescendantAccess, group_ids: set[str], *, includes_mfa: bool
) -> set[str]:
    """Return the groups that restrict their members, directly or through a parent group in any namespace."""
    lineages = {group_id: {group_id} for group_id in group_ids}
    async for namespace_id in descendants.iter_subtree_ids():
        with suppress(NotFound), descendants.keep_open(namespace_id) as namespace:
            async for group_id, lineage in iter_time_sliced(list(lineages.items())):
                lineage.update(groups.list_ancestors(namespace.identity.view, lineage))
                local_groups = filter(None, map(namespace.identity.get_group, lineage))
                names = {name for group in local_groups for name in group.policies or ()}
                if await _has_restrictive_policy(namespace.policies, namespace.acl_resolver, names) or (
                    includes_mfa and await _has_enforcement(namespace.identity, lineage)
                ):
                    del lineages[group_id]
        if not lineages:
            break
    return group_ids - lineages.keys()


async def _has_enforcement(identity: IdentityStore, group_ids: set[str]) -> bool:
    scan = await identity.mfa.scan_enforcements(select=lambda each: not group_ids.isdisjoint(each.identity_group_ids))
    return bool(scan.finish())


async def _has_restrictive_policy(policies: PolicyStore, resolver: ACLResolver, names: Iterable[str]) -> bool:
    for name in names:
        stored = policies.read(name)
        if stored is not None and await resolver.offload(_is_restrictive, stored.text):
            return True
    return False


def _is_restrictive(policy_text: str) -> bool:
    try:
        rules = parse_policy("", policy_text).rules
    except PolicyInvalid:
        return True
    return any(rule.is_restriction for rule in rules)
