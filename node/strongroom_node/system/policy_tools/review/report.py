"""`sys/policies/review`: each entity, role and token that has access below a folder, and whether it used that access.

The scan visits the identities in the order of keys that never change, and the cursor holds the last key and the number
of hidden rows. Any node can therefore continue it after a failover, and no identity is skipped or repeated. The roles
and usage counters are cached for the next page, and loaded again if they are missing.
"""

import hashlib
from bisect import bisect_right
from collections import defaultdict
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

import msgspec

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.mounts.query_routing import RoutedQuery, find_route
from strongroom_node.expiration.key_scan import PAGE_SIZE
from strongroom_node.expiration.owners import derive_owner, get_token_origin
from strongroom_node.identity import keys
from strongroom_node.identity.display_names import find_display_name
from strongroom_node.identity.records import Entity
from strongroom_node.policy import capability
from strongroom_node.policy.access import Access
from strongroom_node.policy.query import Query
from strongroom_node.policy.samples import Grant, select_narrower_access
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.concurrency.pacing import Pacer, iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Bool, Int, StringList, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.search import RESULTS_MAX, parse_limit
from strongroom_node.system.kv_tools.search_cursor import (
    CURSOR_CHARACTERS_MAX,
    KEY_PURPOSE,
    ScanPosition,
    decrypt_cursor,
    encrypt_cursor,
)
from strongroom_node.system.policy_tools.explain import API_PREFIX_HINT, has_api_prefix, suggest_api_path
from strongroom_node.system.policy_tools.holders import PolicyHolder, iter_auth_holders, iter_guest_groups
from strongroom_node.system.policy_tools.review.folder_access import CREATE_TOKEN_PREFIX, FolderAccess
from strongroom_node.system.policy_tools.review.folder_usage import FolderUsage, UsageKey
from strongroom_node.system.usage.lease_owners import SCAN_TIMEOUT_SECONDS
from strongroom_node.system.usage.path_filter import PathFilter
from strongroom_node.system.usage.query import UsageQuery
from strongroom_node.tokens.policies import DEFAULT_POLICY, NON_ASSIGNABLE_POLICIES, ROOT_POLICY
from strongroom_node.tokens.record import decode_entry
from strongroom_node.usage.last_activity import Actor
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_TOKEN_ROLE_PREFIX: Final = "auth/token/roles/"
_TOKEN_LIST_PATH: Final = "auth/token/accessors/"

_LIMITATIONS: Final = (
    "Not listed: people who have never logged in, batch tokens, and the identities of other namespaces.",
    "A person's external groups are those of their last login or SCIM update.",
    "A change that was made during the review may be missing.",
)


@dataclass(frozen=True, slots=True)
class _Identity:
    """An entity, role, group or token. The caller must be able to see all its `record_paths`."""

    kind: str
    name: str
    record_paths: tuple[str, ...]
    policies: tuple[str, ...]
    usage_keys: tuple[UsageKey, ...]
    entity: Entity | None = None
    reported_policies: frozenset[str] | None = None
    """For a token, the policies that have no rows under its role or entity."""
    is_token_role: bool = False


@dataclass(slots=True)
class _ReviewIndex:
    """What every page needs, and only a scan of all roles or counters can provide."""

    usage: FolderUsage = field(default_factory=FolderUsage)
    roles: list[tuple[str, PolicyHolder]] = field(default_factory=list)
    """Sorted by the hash of the path, which unlike the path always fits in a cursor."""
    token_roles: dict[str, PolicyHolder] = field(default_factory=dict)
    """The token roles that allow a policy with a rule for the folder, by name."""
    login_policies: defaultdict[tuple[str, str], set[str]] = field(default_factory=lambda: defaultdict(set))
    """The policies of logins, by auth mount and role or user. Those of the mount and its groups have an empty name."""

    def __len__(self) -> int:
        return self.usage.size + len(self.roles)

    def add_role(self, holder: PolicyHolder) -> None:
        self.roles.append((hashlib.sha256(holder.path.encode()).hexdigest(), holder))


class _Review:
    """One page of a review."""

    def __init__(self, engine: SystemEngine, authorizer: Authorizer, folder: str, index: _ReviewIndex) -> None:
        self._engine = engine
        self._components = engine.components
        self._authorizer = authorizer
        self._paths = PathFilter(authorizer)
        self._folder = folder
        self._access = FolderAccess(engine, folder)
        self._index = index
        self._pacer = Pacer()
        self._decisions: dict[tuple[Operation, str], bool] = {}
        self.rows: list[dict[str, Any]] = []
        self.hidden_count = 0

    async def load_index(self, request: Request) -> list[str]:
        """Fill the index, and return notes on the usage counters."""
        index = self._index
        names = frozenset(await self._components.policies.list_names()) - {ROOT_POLICY}
        async for holder in iter_auth_holders(self._engine, request, names):
            index.add_role(holder)
            index.login_policies[holder.usage_key or (holder.mount_path, "")].update(holder.policy_names)
            if holder.path.startswith(_TOKEN_ROLE_PREFIX) and await self._access.list_rules(holder.policy_names):
                index.token_roles[holder.path.removeprefix(_TOKEN_ROLE_PREFIX)] = holder
        if self._components.namespace.path:  # a tenant must not learn the names of its ancestors' identities
            async for holder in iter_guest_groups(self._components.identity):
                index.add_role(holder)
        index.roles.sort(key=itemgetter(0))
        return await index.usage.load(UsageQuery(self._engine, self._authorizer), self._folder)

    # --- identities

    async def iter_identities(self, after: ScanPosition) -> AsyncGenerator[tuple[ScanPosition, _Identity | None]]:
        """Yield each position after a cursor's, with its identity if it has one. The kinds are in sorted order."""
        if after.mount <= "entity":
            async for key in _iter_keys(self._components.identity.view.sub_view(keys.ENTITY), after.name):
                yield ScanPosition("entity", key), self._load_entity(key)
        if after.mount <= "role":
            start = bisect_right(self._index.roles, after.name if after.mount == "role" else "", key=itemgetter(0))
            async for key, holder in iter_time_sliced(self._index.roles[start:]):
                yield ScanPosition("role", key), self._describe_role(holder)
        tokens = self._components.tokens.view.sub_view("id/")
        async for key in _iter_keys(tokens, after.name if after.mount == "token" else ""):
            yield ScanPosition("token", key), await self._load_token(tokens.get(key))

    def _load_entity(self, entity_id: str) -> _Identity | None:
        entity = self._components.identity.get_entity_ignoring_merges(entity_id)
        if entity is None:
            return None
        policies = (DEFAULT_POLICY, *self._components.identity.get_policies(entity.id))
        name = find_display_name(entity) or entity.name
        return _Identity("entity", name, (_get_entity_path(entity),), policies, _list_actors(entity), entity)

    def _describe_role(self, holder: PolicyHolder) -> _Identity:
        if holder.kind == "group":
            return _Identity("group", holder.path, (holder.path,), holder.policy_names, ())
        mount = self._components.mounts.get(holder.mount_path)
        name = holder.usage_key[1] if holder.usage_key else ""
        actors: tuple[Actor, ...] = ()
        if mount is not None and name:
            actors = (Actor(mount.accessor, name),)
            if holder.path.startswith(("users/", "map/users/"), len(mount.path)):  # counted without a role
                user = self._components.identity.get_entity_by_alias(mount.accessor, name)
                actors += () if user is None else _list_actors(user)
        is_token_role = holder.path.startswith(_TOKEN_ROLE_PREFIX)
        return _Identity("role", holder.path, (holder.path,), holder.policy_names, actors, is_token_role=is_token_role)

    async def _load_token(self, record: bytes | None) -> _Identity | None:
        """Return a usable token if it has a policy that the rows of its role or user do not describe."""
        if record is None:
            return None
        entry = decode_entry(record)
        owner = derive_owner(get_token_origin(entry), self._components.mounts.all())
        policies = set(entry.policies) - NON_ASSIGNABLE_POLICIES - ({DEFAULT_POLICY} if entry.entity_id else set())
        if entry.role or not entry.path.startswith("auth/token/"):
            role = (owner.role or entry.meta.get("username", "")).lower()
            role_policies = self._index.login_policies.get((owner.auth_mount, role), set()) if role else set()
            # A policy that the role has gained since the login may override access that the token still has.
            if entry.role or not await self._access.list_rules(role_policies.difference(entry.policies)):
                policies -= role_policies
            policies -= self._index.login_policies.get((owner.auth_mount, ""), set())
        if not policies or self._components.tokens.lookup_key(entry.key) is None:
            return None
        identity_policies = self._components.authorizers.validate_token(entry, None)
        if not isinstance(identity_policies, tuple):
            return None
        entity = self._components.identity.get_entity(entry.entity_id) if entry.entity_id else None
        name = entry.display_name + (f" ({find_display_name(entity) or entity.name})" if entity else "")
        record_paths = (_get_entity_path(entity),) if entity else ()
        all_policies = (*entry.policies, *identity_policies)
        return _Identity("token", name, record_paths, all_policies, (owner,), entity, frozenset(policies))

    # --- rows

    async def add_rows(self, identity: _Identity) -> None:
        """Add the rows of an identity's own policies, and of the token roles that it may use."""
        entity = identity.entity
        if ROOT_POLICY in (identity.reported_policies or ()):
            await self._add_row(identity, Grant(self._folder + "*", ROOT_POLICY, Access.ALLOWED, capability.ALL))
            return
        if identity.is_token_role:
            for grant in await self._list_token_role_grants(identity.policies, None, is_role=True):
                await self._add_row(identity, grant)
            return
        context = self._components.identity.get_template_context(entity.id) if entity else None
        is_role = identity.kind in {"role", "group"}
        grants = await self._access.list_grants(identity.policies, context, is_role=is_role)
        sources = await self._list_policy_sources(entity) if grants and entity and identity.kind == "entity" else {}
        for grant in grants:
            if identity.reported_policies is None or grant.policy in identity.reported_policies:
                for group in sources.get(grant.policy, [""]):
                    await self._add_row(identity, grant, group, f"identity/group/name/{group}" if group else "")
        token_roles = self._index.token_roles
        for name, access in (await self._access.decide_token_roles(identity.policies, context, token_roles)).items():
            role = token_roles[name]
            child_context = None if role.is_orphan else context  # an orphan has no entity
            for grant in await self._list_token_role_grants(role.policy_names, child_context, is_role=is_role):
                narrowed = grant._replace(access=select_narrower_access(grant.access, access))
                is_counted = child_context is not None and identity.kind == "entity"
                await self._add_row(identity, narrowed, CREATE_TOKEN_PREFIX + name, role.path, is_counted=is_counted)

    async def _list_token_role_grants(
        self, policies: Sequence[str], context: IdentityContext | None, *, is_role: bool
    ) -> list[Grant]:
        """Decide each policy alone, because the creator of a token may omit the others, with their `deny` rules."""
        identity_policies = self._components.identity.get_policies(context.id) if context else ()
        return [
            grant
            async for name in iter_time_sliced(policies)
            if await self._access.list_rules((name,))
            for grant in await self._access.list_grants((name, *identity_policies), context, is_role=is_role)
            if grant.policy == name
        ]

    async def _list_policy_sources(self, entity: Entity) -> Mapping[str, list[str]]:
        """Map each of an entity's policies to the groups that supply it, and to "" if the entity has it itself."""
        sources = defaultdict(list, {name: [""] for name in entity.policies})
        async for group in iter_time_sliced(self._components.identity.list_groups(entity.id)):
            for name in group.policies or ():
                sources[name].append(group.name)
        return sources

    async def _add_row(
        self, identity: _Identity, grant: Grant, via: str = "", via_path: str = "", *, is_counted: bool = True
    ) -> None:
        if grant.policy == DEFAULT_POLICY and not self._folder:
            return
        await self._pacer.add_work()
        if not await self._is_visible(identity, grant.policy, via_path):
            self.hidden_count += 1
            return
        usage = self._index.usage
        entity = identity.entity
        is_root = grant.policy == ROOT_POLICY
        usage_keys = identity.usage_keys if is_counted and grant.access is not Access.TEMPLATED else ()
        self.rows.append(
            {
                "identity": identity.name,
                "kind": identity.kind,
                "entity_id": entity.id if entity else "",
                "path": grant.path,
                "capabilities": [ROOT_POLICY] if is_root else list(capability.list_capabilities(grant.capabilities)),
                "access": "disabled" if entity and entity.disabled else grant.access.value,
                "policy": grant.policy,
                "via": via,
                "last_used": await usage.find_last_use(usage_keys, grant, self._paths),
                "last_active": await usage.find_last_activity(
                    identity.usage_keys, self._components.usage.last_activity
                ),
            }
        )

    async def _is_visible(self, identity: _Identity, policy: str, via_path: str) -> bool:
        requests = [(Operation.READ, f"sys/policies/acl/{policy}")]
        if identity.kind == "token":
            requests.append((Operation.LIST, _TOKEN_LIST_PATH))
        for request in requests:
            if request not in self._decisions:
                self._decisions[request] = (await self._authorizer.load_decision(*request)).allowed
        return all(self._decisions[request] for request in requests) and all(
            self._paths.is_visible(path) for path in (*identity.record_paths, via_path) if path
        )


def _get_entity_path(entity: Entity) -> str:
    return f"identity/entity/name/{entity.name}"


def _list_actors(entity: Entity) -> tuple[Actor, ...]:
    return tuple(Actor("", entity_id) for entity_id in (entity.id, *entity.merged_ids))


async def _iter_keys(view: StorageView, after: str) -> AsyncGenerator[str]:
    pacer = Pacer()
    while page := view.walk("", after, PAGE_SIZE):
        for key in page:
            yield key
            await pacer.add_work()
        after = page[-1]


def _parse_folder(engine: SystemEngine, request: Request) -> str:
    """Return the folder of API paths that a request names, or "" for the namespace. Raises BadRequest."""
    folder: str = request.get("path", "").removeprefix("/").removesuffix("*")
    if not folder.isprintable() or "*" in folder or not {"", "+"}.isdisjoint(folder.split("/")[:-1]):
        raise BadRequest("path must be a folder without wildcards, empty segments or control characters")
    if folder and not folder.endswith("/"):
        raise BadRequest('path must be a folder, which ends with "/"; for a single path, use "policy who"')
    descendants = engine.components.descendants
    namespace_id, relative = descendants.locate(folder)
    route = find_route(descendants.open(namespace_id).router, relative)
    target = RoutedQuery(Query((Operation.READ,), relative), route)
    if has_api_prefix(target):
        raise BadRequest(API_PREFIX_HINT)
    return folder.removesuffix(relative) + (suggest_api_path(target) or relative)


async def review_access(engine: SystemEngine, request: Request) -> Response:
    """Return one page of the review of a folder."""
    components = engine.components
    limit = parse_limit(request)
    folder = _parse_folder(engine, request)
    key = components.tokens.derive_key(KEY_PURPOSE)
    associated_data = msgspec.json.encode([request.token, "review", folder])
    cursor = request.get("after", "")
    after = decrypt_cursor(key, associated_data, cursor) if cursor else ScanPosition(counts=(0,))
    cached_index = engine.scans.pop_lookup_table(cursor)
    index = _ReviewIndex() if cached_index is None else cached_index
    review = _Review(engine, await components.authorizers.load(request), folder, index)
    review.hidden_count = after.counts[0]
    notes = [*_LIMITATIONS, *await review.load_index(request)] if cached_index is None else []
    mounts = components.mounts.all().values()
    if namespace_path := folder.removesuffix(components.descendants.locate(folder)[1]):
        notes.append(f"The folder is in the namespace {namespace_path}. Repeat the review there, for its identities.")
    elif not any(mount.path.startswith(folder) or folder.startswith(mount.path) for mount in mounts):
        notes.append("No mount of this namespace serves the folder. Check its spelling, and the namespace.")
    deadline = components.now() + SCAN_TIMEOUT_SECONDS
    cursor = ""
    async with aclosing(review.iter_identities(after)) as identities:
        async for position, identity in identities:
            if identity is not None:
                await review.add_rows(identity)
            if len(review.rows) >= limit or components.now() >= deadline:
                cursor = encrypt_cursor(key, associated_data, position._replace(counts=(review.hidden_count,)))
                engine.scans.cache_lookup_table(cursor, index)
                break
    gaps = []
    if review.hidden_count:
        gaps.append(f"This token may not see the policy, identity, group or role of {review.hidden_count:,} row(s).")
    if any(mount.is_auth and mount.is_external for mount in mounts):
        gaps.append("The roles of external auth plugins cannot be read. Only their current tokens are listed.")
    data = {"path": folder, "rows": review.rows, "hidden": review.hidden_count, "gaps": gaps, "notes": notes}
    return Response(data={**data, "next": cursor, "complete": not (cursor or gaps)})


PATHS: Final = (
    Path(
        "policies/review",
        fields={
            "path": Text("A folder of API paths or of KV secrets, with its final slash. Empty for the namespace."),
            "limit": Int(
                f"A page ends with the identity that reaches this number of rows, up to {RESULTS_MAX}.",
                default=RESULTS_MAX,
                ignores_null=True,
            ),
            "after": Text("The `next` of the previous page.", max_length=CURSOR_CHARACTERS_MAX),
        },
        update=review_access,
        sudo=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        body_bytes_max=64 << 10,
        response_fields={
            "path": Text("The folder of API paths that was reviewed."),
            "rows": AnyValue(
                "Each has identity, kind, entity_id, path, capabilities, access, policy, via, last_used and "
                "last_active. A page that is not the last may have none."
            ),
            "hidden": Int("The number of rows up to this page that the token may not see."),
            "gaps": StringList("Why rows are missing, up to this page."),
            "notes": StringList("What a review cannot know. Collect them from all pages."),
            "next": Text("The cursor of the next page; empty on the last page."),
            "complete": Bool("Whether this is the last page, and no page lacks a row."),
        },
        reaches=(Equivalent(Operation.LIST, "policies/acl/", applies_to=Operation.UPDATE),),
        help="List the entities, roles and tokens that have access below a folder, with their last use.",
    ),
)
