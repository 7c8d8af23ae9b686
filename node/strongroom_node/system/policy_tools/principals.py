"""Everyone who can hold a token in a namespace, as the access review and `sys/who` list them.

A *principal* is a person, an application, a role whose callers are not known, or a token without an entity. They are
visited in the order of keys that never change, so that any node can continue a scan.
"""

import hashlib
from bisect import bisect_right
from collections import defaultdict
from collections.abc import AsyncGenerator, Collection, Mapping
from dataclasses import dataclass, field
from operator import itemgetter
from typing import TYPE_CHECKING, Final

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.expiration.owners import Owner, derive_owner, get_token_origin
from strongroom_node.identity import keys, token_creators
from strongroom_node.identity.display_names import find_display_name
from strongroom_node.identity.records import Entity, decode_entity
from strongroom_node.policy.visibility import get_folder
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.system.kv_tools.search_cursor import ScanPosition
from strongroom_node.system.policy_tools.credentials import (
    Credential,
    CredentialIndex,
    accept_token,
    build_unusable_credential,
    find_auth_route,
    preview_logins,
)
from strongroom_node.system.policy_tools.holders import (
    PolicyHolder,
    iter_external_groups,
    iter_guest_groups,
    iter_records,
)
from strongroom_node.system.usage.path_filter import PathFilter
from strongroom_node.usage.last_activity import Actor

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_TOKEN_LIST_PATH: Final = "auth/token/accessors/"


@dataclass(frozen=True, slots=True)
class Principal:
    """An `entity`, a `user` without one, a `role`, a `group` whose members are not all known, or a `token`."""

    kind: str
    name: str
    path: str
    """The API path of its record; empty for a token."""
    credentials: list[Credential]
    usage_keys: tuple[Actor | Owner, ...] = ()
    """What its requests are counted under; empty if they are not counted."""
    entity: Entity | None = None
    is_token_role: bool = False

    @property
    def has_unknown_entity(self) -> bool:
        """Return whether its callers get entities that are not known here, so that a template may match."""
        return self.entity is None and self.kind != "token"

    async def map_policy_sources(self, components: Components) -> Mapping[str, list[str]]:
        """Map each of the entity's policies to the groups that supply it, and to "" if the entity has it itself."""
        if self.entity is None:
            return {}
        sources = defaultdict(list, {name: [""] for name in self.entity.policies})
        async for group in iter_time_sliced(components.identity.list_groups(self.entity.id)):
            for name in group.policies or ():
                sources[name].append(group.name)
        return sources


@dataclass(slots=True)
class PrincipalIndex:
    """What a scan of the principals needs besides the entities."""

    credentials: CredentialIndex = field(default_factory=CredentialIndex)
    records: list[tuple[str, PolicyHolder]] = field(default_factory=list)
    """The records that are no entity's login, sorted by the hash of their path, which always fits in a cursor."""

    async def load(self, engine: SystemEngine, request: Request, loose_policies: frozenset[str] | None = None) -> None:
        """Scan the roles, tokens, aliases and groups. `loose_policies` selects tokens without an entity."""
        components = engine.components
        await self.credentials.load_records(engine, request)
        await self.credentials.load_tokens(components, loose_policies)
        records = {record.path: record async for record in iter_time_sliced(self.credentials.records)}
        async for packed in iter_records(components.identity.view.sub_view(keys.ENTITY)):
            for alias in decode_entity(packed).aliases:
                if route := find_auth_route(components, components.mounts.get_by_accessor(alias.mount_accessor)):
                    for preview in preview_logins(route, alias.name, alias.metadata or {}):
                        records.pop(route.mount.path + preview.record_path, None)
        records |= {group.path: group async for group in iter_external_groups(components.identity)}
        if components.namespace.path:  # a tenant must not learn the names of its ancestors' identities
            records |= {group.path: group async for group in iter_guest_groups(components.identity)}
        async for path, record in iter_time_sliced(records.items()):
            self.records.append((hashlib.sha256(path.encode()).hexdigest(), record))
        self.records.sort(key=itemgetter(0))

    async def iter_principals(
        self, components: Components, after: ScanPosition
    ) -> AsyncGenerator[tuple[ScanPosition, Principal | None]]:
        """Yield each position after a cursor's, with its principal unless that is gone. The kinds are sorted."""
        entities = components.identity.view.sub_view(keys.ENTITY)
        if after.mount <= "entity":
            async for page in iter_key_pages(entities, "", FOREGROUND_DELAY_FACTOR, after=after.name):
                async for entity_id in iter_time_sliced(page):
                    yield ScanPosition("entity", entity_id), self._describe_entity(components, entity_id)
        if after.mount <= "role":
            start = bisect_right(self.records, after.name if after.mount == "role" else "", key=itemgetter(0))
            async for key, record in iter_time_sliced(self.records[start:]):
                yield ScanPosition("role", key), self._describe_record(components, record)
        tokens = self.credentials.loose_tokens
        start = bisect_right(tokens, after.name if after.mount == "token" else "", key=itemgetter(0))
        async for key, entry in iter_time_sliced(tokens[start:]):
            yield ScanPosition("token", key), _describe_token(components, entry or components.tokens.lookup_key(key))

    def _describe_entity(self, components: Components, entity_id: str) -> Principal | None:
        entity = components.identity.get_entity_ignoring_merges(entity_id)
        if entity is None:
            return None
        credentials = self.credentials.list_credentials(components, entity)
        credentials = credentials or [build_unusable_credential(components, entity)]
        actors = tuple([Actor("", each) for each in (entity.id, *entity.merged_ids)])
        name = find_display_name(entity)
        if not name and (role := self._find_application_role(components, entity, credentials)):
            return Principal(
                "role", role.path, role.path, credentials, (*actors, *_list_actors(components, role)), entity
            )
        return Principal("entity", name or entity.name, _get_entity_path(entity), credentials, actors, entity)

    def _find_application_role(
        self, components: Components, entity: Entity, credentials: list[Credential]
    ) -> PolicyHolder | None:
        """Return the AppRole role whose entity this is, or was until its role ID changed."""
        for alias in entity.aliases:
            if mount := components.mounts.get_by_accessor(alias.mount_accessor):
                name = credentials[0].record_path.rpartition("/")[2] or (alias.metadata or {}).get("role_name", "")
                return self.credentials.roles.get(mount.path, {}).get(name)
        return None

    def _describe_record(self, components: Components, record: PolicyHolder) -> Principal:
        actors = _list_actors(components, record)
        if record.is_user:
            logins = self.credentials.list_first_logins(components, record)
            return Principal("user", record.name, record.path, logins, actors)
        config = self.credentials.roles.get(record.mount_path, {}).get("") if record.is_group_mapping else None
        policies = (*record.policy_names, *(config.policy_names if config else ()))
        credential = Credential(TokenEntry(key="", policies=policies))
        kind = "group" if record.kind == "group" else "role"
        return Principal(kind, record.path, record.path, [credential], actors, is_token_role=record.is_token_role)


def _list_actors(components: Components, record: PolicyHolder) -> tuple[Actor, ...]:
    mount = components.mounts.get(record.mount_path)
    if mount is None or not record.name or record.is_group_mapping:
        return ()
    return (Actor(mount.accessor, record.name.lower()),)


def _describe_token(components: Components, entry: TokenEntry | None) -> Principal | None:
    if entry is None or (token := accept_token(components, entry)) is None:
        return None
    owner = derive_owner(get_token_origin(entry), components.mounts.all())
    return Principal("token", entry.display_name, "", [token], (owner,))


def _get_entity_path(entity: Entity) -> str:
    return f"identity/entity/name/{entity.name}"


class PrincipalFilter:
    """Decides which principals a caller may see: those whose records it could list."""

    def __init__(self, components: Components, authorizer: Authorizer, paths: PathFilter) -> None:
        self._identity = components.identity
        self._authorizer = authorizer
        self._paths = paths
        self._is_listable: dict[str, bool] = {}
        self._may_list_tokens = authorizer.decide(Operation.LIST, _TOKEN_LIST_PATH).allowed

    def is_visible(self, principal: Principal, credential: Credential, policies: Collection[str]) -> bool:
        """Return whether the caller may see a principal, and the login or token that gives it these policies."""
        if credential.is_live and not self._may_list_tokens:
            return False
        if not (credential.record_path or self._paths.is_mount_visible(credential.mount_path)):
            return False
        paths = [principal.path, credential.record_path]
        if principal.entity is not None and not set(policies) <= set(credential.entry.policies):
            paths.append(_get_entity_path(principal.entity))  # an application is otherwise only its role
        return all(map(self._is_path_visible, filter(None, paths)))

    def _is_path_visible(self, path: str) -> bool:
        """Check each directory once, which saves a sixth of a review's time. Only a `deny` hides one of its records."""
        folder = get_folder(path)
        if folder not in self._is_listable:
            self._is_listable[folder] = self._authorizer.decide(Operation.LIST, folder).allowed
        return (self._is_listable[folder] and not self._authorizer.has_denials) or self._paths.is_visible(path)

    def format_creators(self, credential: Credential) -> str:
        """Name the people who created a token, as far as the caller may see them."""
        names = token_creators.list_names(self._identity, credential.entry, is_visible=self._is_path_visible)
        return ", ".join(name or "hidden" for name in names)
