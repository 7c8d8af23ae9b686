"""Decide which external groups a caller leaves at an accepted login or renewal, without shedding a restriction.

See docs/design/access.md#memberships-in-external-groups.
"""

from collections.abc import Sequence
from contextlib import suppress
from enum import Flag, auto

from strongroom_node.core.dependencies import DescendantAccess
from strongroom_node.core.mounts.router import Route
from strongroom_node.identity import groups, memberships
from strongroom_node.identity.records import Entity
from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.capability import DENY
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import NotFound, PermissionDenied
from strongroom_node.sdk.internal.group_source import GroupSourceByRole
from strongroom_node.sdk.login import Login


class _Effect(Flag):
    """What a policy or a membership does to a caller's access."""

    NONE = 0
    GRANTS = auto()
    RESTRICTS = auto()


def get_login_role(login: Login) -> str:
    """Return a login's role, or "". A GCP mount can omit the role from the alias metadata."""
    return login.alias_metadata.get("role") or str(login.internal.get("role", ""))


async def select_groups_to_leave(
    identity: IdentityStore, descendants: DescendantAccess, route: Route, login: Login
) -> set[str] | None:
    """Return the IDs of the groups that an accepted login may leave, or None for all that it does not report.

    Restrictive groups that the login's role cannot see remain. Raises PermissionDenied if one of them also grants
    access and another role sees it: leaving would shed the restriction, and staying would admit a former member.
    """
    if not isinstance(route.engine, GroupSourceByRole):
        return None
    ids_to_leave: set[str] = set()
    for name in (login.alias, *login.former_aliases):
        if (entity := identity.get_entity_by_alias(route.mount.accessor, name)) is None:
            continue
        other_roles = _find_unreported_groups(identity, route, entity, login.groups, get_login_role(login))
        ids_to_leave.update(other_roles)
        unseen_ids = [group_id for group_id, role in other_roles.items() if role or login.groups is None]
        for group_id, effect in (await _load_effects(identity, descendants, unseen_ids)).items():
            other_role = other_roles[group_id]
            if _Effect.RESTRICTS in effect and _Effect.GRANTS not in effect:
                ids_to_leave.remove(group_id)
                await memberships.record_role(identity.view, group_id, entity.id, other_role)
            elif _Effect.RESTRICTS in effect and other_role:
                raise PermissionDenied(
                    f"this role cannot verify your membership in group {group_id}, which restricts your access: "
                    f'log in with the role "{other_role}"'
                )
    return ids_to_leave


async def sync_groups_at_renewal(
    identity: IdentityStore, descendants: DescendantAccess, route: Route, entity_id: str, names: Sequence[str]
) -> None:
    """Apply the group names of an accepted renewal. A role that sees no groups leaves no restrictive one."""
    ids_to_leave = None
    if not names and isinstance(route.engine, GroupSourceByRole) and (entity := identity.get_entity(entity_id)):
        group_ids = memberships.compute_external_changes(identity.view, route.mount.accessor, entity.id, names)[1]
        effects = await _load_effects(identity, descendants, group_ids)
        ids_to_leave = set(group_ids) - {key for key, effect in effects.items() if _Effect.RESTRICTS in effect}
    await identity.sync_external_groups(route.mount, entity_id, names, groups_to_leave=ids_to_leave)


def _find_unreported_groups(
    identity: IdentityStore, route: Route, entity: Entity, names: Sequence[str] | None, role: str
) -> dict[str, str]:
    """Map each group that `names` lacks to the role that reported it, or to "" unless that has another source."""
    group_ids = memberships.compute_external_changes(identity.view, route.mount.accessor, entity.id, names)[1]
    other_roles = dict.fromkeys(group_ids, "")
    engine = route.engine
    if not isinstance(engine, GroupSourceByRole):
        return other_roles
    alias = entity.get_alias(route.mount.accessor)
    for group_id in group_ids:
        writer = memberships.get_role(identity.view, group_id, entity.id)
        if not engine.get_group_source(writer):  # the role is gone, or a release up to 0.6.0 did not record it
            writer = "" if alias is None else (alias.metadata or {}).get("role", "")
        if engine.get_group_source(writer) not in {"", engine.get_group_source(role)}:
            other_roles[group_id] = writer
    return other_roles


async def _load_effects(
    identity: IdentityStore, descendants: DescendantAccess, group_ids: list[str]
) -> dict[str, _Effect]:
    """Return what each group does to its members, directly or through a parent group in any namespace.

    Groups without an alias are omitted, because no role could ever confirm their members.
    """
    lineages = {group.id: {group.id} for group in map(identity.get_group, group_ids) if group and group.alias}
    effects = dict.fromkeys(lineages, _Effect.NONE)
    if not lineages:
        return effects
    async for namespace_id in descendants.iter_subtree_ids():
        with suppress(NotFound), descendants.keep_open(namespace_id) as namespace:
            async for group_id, lineage in iter_time_sliced(list(lineages.items())):
                lineage.update(groups.list_ancestors(namespace.identity.view, lineage))
                local_groups = filter(None, map(namespace.identity.get_group, lineage))
                names = {name for group in local_groups for name in group.policies or ()}
                for policy in filter(None, map(namespace.policies.read, names)):
                    effects[group_id] |= await namespace.acl_resolver.offload(_parse_effect, policy.text)
                if await _has_enforcement(namespace.identity, lineage):
                    effects[group_id] |= _Effect.RESTRICTS
    return effects


async def _has_enforcement(identity: IdentityStore, group_ids: set[str]) -> bool:
    scan = await identity.mfa.scan_enforcements(select=lambda each: not group_ids.isdisjoint(each.identity_group_ids))
    return bool(scan.finish())


def _parse_effect(policy_text: str) -> _Effect:
    try:
        rules = parse_policy("", policy_text).rules
    except PolicyInvalid:
        return _Effect.RESTRICTS
    effect = _Effect.NONE
    for rule in rules:
        if rule.is_restriction:
            effect |= _Effect.RESTRICTS
        if not rule.capabilities & DENY:
            effect |= _Effect.GRANTS
    return effect
