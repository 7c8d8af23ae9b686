"""Find a policy's holders: the roles, users, groups, entities and tokens to which the policy is attached."""

from collections.abc import AsyncGenerator, Collection, Mapping
from contextlib import aclosing
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.identity import groups, keys
from strongroom_node.identity.records import Group, decode_entity, decode_group
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.parsing.globs import matches_any
from strongroom_node.sdk.request import Request
from strongroom_node.system.settings import iter_auth_settings
from strongroom_node.tokens.policies import DEFAULT_POLICY
from strongroom_node.tokens.record import decode_entry
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

TOKEN_SCAN_TIMEOUT_SECONDS: Final = 10.0
"""Timeout of the token scan, well below client timeouts. After it, the policy is reported as not attached."""

_POLICY_FIELDS: Final = ("token_policies", "policies", "unregistered_user_policies", "value")
"""The fields in which the roles, users and mappings of auth methods name policies."""

_ROLE_FIELDS: Final = frozenset(
    {*_POLICY_FIELDS, "token_no_default_policy", "orphan", "bound_claims", "bound_subject"}
    | {f"{kind}_policies{suffix}" for kind in ("allowed", "disallowed") for suffix in ("", "_glob")}
)


class PolicyHolder(NamedTuple):
    """A role, user, group or entity. `path` is its API path, and `name` is empty for an auth method's configuration."""

    kind: str
    path: str
    policy_names: tuple[str, ...]
    name: str
    entity_id: str = ""
    mount_path: str = ""
    is_orphan: bool = False
    """Whether a token role creates orphans, which do not inherit their creator's entity."""
    accepts_any_user: bool = False
    """Whether a JWT role accepts every user of its provider. All other roles have bindings that we cannot check."""

    @property
    def is_user(self) -> bool:
        """Return whether this is an auth method's record of one person."""
        return self.path.startswith(("users/", "map/users/"), len(self.mount_path))

    @property
    def is_group_mapping(self) -> bool:
        """Return whether this maps a provider's group to policies. No token or entity records its members."""
        return self.path.startswith(("groups/", "map/teams/"), len(self.mount_path))

    @property
    def is_token_role(self) -> bool:
        """Return whether this is a role of `auth/token/`, whose caller selects among its policies."""
        return self.mount_path == "auth/token/"


async def is_policy_attached(engine: SystemEngine, request: Request, name: str) -> bool:
    """Return whether a role, user, group, entity or service token lists a policy by its exact name.

    The globs of token roles are ignored, because they would also match a mistyped policy name.
    """
    async with aclosing(iter_holders(engine, request, (name,), with_globs=False)) as holders:
        if await anext(holders, None) is not None:
            return True
    deadline = engine.components.now() + TOKEN_SCAN_TIMEOUT_SECONDS
    async with aclosing(iter_records(engine.components.tokens.view.sub_view("id/"))) as records:
        async for record in records:
            if name.encode() in record and name in (entry := decode_entry(record)).policies and not entry.revoked:
                return True
            if engine.components.now() >= deadline:
                break
    return False


async def iter_holders(
    engine: SystemEngine, request: Request, granting_policies: Collection[str], *, with_globs: bool = True
) -> AsyncGenerator[PolicyHolder]:
    """Yield the roles, users, groups and entities to which one of `granting_policies` is directly attached."""
    if not (policy_names := frozenset(granting_policies)):
        return
    async with aclosing(iter_auth_holders(engine, request, granting_policies, with_globs=with_globs)) as holders:
        async for holder in holders:
            if not policy_names.isdisjoint(holder.policy_names):
                yield holder
    identity = engine.components.identity
    async for record in iter_records(identity.view.sub_view(keys.GROUP)):
        group = decode_group(record)
        if not policy_names.isdisjoint(group.policies or ()):
            yield _describe_group(identity, group)
    async for record in iter_records(identity.view.sub_view(keys.ENTITY)):
        entity = decode_entity(record)
        if not policy_names.isdisjoint(entity.policies) and not entity.disabled:
            names = identity.get_policies(entity.id)
            yield PolicyHolder("entity", f"identity/entity/name/{entity.name}", names, entity.name, entity.id)


async def iter_auth_holders(
    engine: SystemEngine, request: Request, granting_policies: Collection[str], *, with_globs: bool = True
) -> AsyncGenerator[PolicyHolder]:
    """Yield the roles, users and mappings of auth methods. A token role has the `granting_policies` that it allows."""
    async for mount, path, name, values in iter_auth_settings(engine, request, _ROLE_FIELDS):
        names = await _list_role_policies(values, granting_policies, with_globs=with_globs)
        yield PolicyHolder(
            "auth",
            path,
            names,
            name,
            mount_path=mount.path,
            is_orphan=bool(values.get("orphan")),
            accepts_any_user="bound_claims" in values and not (values["bound_claims"] or values.get("bound_subject")),
        )


async def _list_role_policies(
    values: Mapping[str, Any], granting_policies: Collection[str], *, with_globs: bool
) -> tuple[str, ...]:
    """Return the policies of a role's tokens. For a token role, add those of `granting_policies` that it allows."""
    names = [
        name.strip().lower()
        for value in (values.get(field) or () for field in _POLICY_FIELDS)
        for name in (value.split(",") if isinstance(value, str) else value)
    ]
    allowed, denied = (
        [*(values.get(field) or ()), *((with_globs and values.get(field + "_glob")) or ())]
        for field in ("allowed_policies", "disallowed_policies")
    )
    if with_globs and denied and not allowed:  # as in Vault, such a token role allows every other policy
        allowed = ["*"]
    names += [
        name
        async for name in iter_time_sliced(granting_policies if allowed else ())
        if matches_any(name, allowed) and not matches_any(name, denied)
    ]
    if "token_policies" in values and not values.get("token_no_default_policy"):
        names.append(DEFAULT_POLICY)
    return tuple(names)


async def iter_external_groups(identity: IdentityStore) -> AsyncGenerator[PolicyHolder]:
    """Yield the groups that a provider's user joins by logging in."""
    async for record in iter_records(identity.view.sub_view(keys.GROUP)):
        if (group := decode_group(record)).alias is not None:
            yield _describe_group(identity, group)


async def iter_guest_groups(identity: IdentityStore) -> AsyncGenerator[PolicyHolder]:
    """Yield the groups that have an entity or a group of an ancestor namespace as a direct member."""
    view = identity.view
    group_ids = set()
    for member_index, record_prefix in ((keys.GROUP_MEMBER, keys.ENTITY), (keys.GROUP_CHILD, keys.GROUP)):
        async for page in iter_key_pages(view.sub_view(member_index), "", FOREGROUND_DELAY_FACTOR):
            memberships = (key.split("/") for key in page)
            group_ids |= {group for group, member in memberships if not view.get_modify_index(record_prefix + member)}
    async for group in iter_time_sliced(filter(None, map(identity.get_group, group_ids))):
        yield _describe_group(identity, group)


def _describe_group(identity: IdentityStore, group: Group) -> PolicyHolder:
    ancestors = filter(None, map(identity.get_group, groups.list_ancestors(identity.view, [group.id])))
    names = tuple(name for each in (group, *ancestors) for name in each.policies or ())
    return PolicyHolder("group", f"identity/group/name/{group.name}", names, group.name)


async def iter_records(view: StorageView) -> AsyncGenerator[bytes]:
    """Yield the records of a view. Bypass the cache, so that the scan does not evict frequently used records."""
    async for ids in iter_key_pages(view, "", FOREGROUND_DELAY_FACTOR):
        async for record in iter_time_sliced(filter(None, map(view.get, ids))):  # a holder may have thousands of groups
            yield record
