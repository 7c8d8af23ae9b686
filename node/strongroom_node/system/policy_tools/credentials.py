"""The ways in which an entity can hold a token: its next login with each alias, and its live tokens.

A login's token is drafted by the code that issues it, so reports need no rules of their own about policies.
See docs/design/access.md#the-access-review.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec.structs import replace

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.core.mounts.router import Route
from strongroom_node.expiration.owners import derive_owner, get_token_origin
from strongroom_node.identity.records import Entity
from strongroom_node.policy.access import ACCESS_WIDEST_FIRST, Access
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.login import Login, LoginPreview
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_node.system.policy_tools.holders import PolicyHolder, iter_auth_holders, iter_records
from strongroom_node.tokens.creation import require_parent
from strongroom_node.tokens.keys import TOKEN_ID_PREFIX
from strongroom_node.tokens.login import LoginContext, draft_login_token
from strongroom_node.tokens.policies import DEFAULT_POLICY, NON_ASSIGNABLE_POLICIES, ROOT_POLICY
from strongroom_node.tokens.record import SHADOW, decode_entry

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_TOKEN_MOUNT_PATH: Final = "auth/token/"
_TOKEN_WEIGHT: Final = 5
"""The memory of a decoded token, about 1 kB, relative to that of a record."""


class Caveat(StrEnum):
    """Why a report cannot say that access is allowed, although the policies allow it. It replaces the `Access`."""

    POSSIBLE = "possible"
    """Only the provider knows whether the login succeeds, or whether it adds a policy that restricts the access."""
    NO_LOGIN = "no_login"
    DISABLED = "disabled"


type Verdict = Access | Caveat

VERDICTS_WIDEST_FIRST: Final[tuple[Verdict, ...]] = (*ACCESS_WIDEST_FIRST, *Caveat, Access.OVERRIDDEN)


class Credential(NamedTuple):
    """A way to hold a token. `entry` is a live token, or the one that a login would issue, which has no key."""

    entry: TokenEntry
    identity_policies: tuple[str, ...] = ()
    mount_path: str = ""
    record_path: str = ""
    """The API path of a login's user or role, if it has one."""
    caveat: Caveat | None = None
    unknown_policies: frozenset[str] = frozenset()
    """The policies that the provider's groups may add to a login."""

    @property
    def policies(self) -> tuple[str, ...]:
        """Return the policies of the token, its entity and the entity's groups."""
        return (*self.entry.policies, *self.identity_policies)

    @property
    def is_live(self) -> bool:
        """Return whether this is an existing token."""
        return bool(self.entry.key)

    @property
    def source(self) -> str:
        """Describe the login or token for a report."""
        return f"token of {self.mount_path}" if self.is_live else self.record_path or self.mount_path

    @property
    def may_create_tokens(self) -> bool:
        """Return whether the kind of token can have children, if its policies allow that."""
        with suppress(BadRequest):
            return bool(require_parent(self.entry))
        return False

    def find_caveat(self, *, may_be_restricted: bool) -> Caveat | None:
        """Return the caveat of this credential's access, given whether one of the unknown policies may restrict it."""
        return self.caveat or (Caveat.POSSIBLE if may_be_restricted else None)

    async def load_guest_authorizer(self, components: Components, path: str) -> Authorizer | None:
        """Return the authorizer in the child namespace of a path, if the entity's groups there have policies."""
        namespace_id, relative = components.descendants.locate(path)
        if relative == path or not self.entry.entity_id:
            return None
        with components.descendants.keep_open(namespace_id) as target:
            if len(target.acl_resolver.list_policy_sources(self.entry, self.identity_policies)) == 1:
                return None
            return await target.authorizers.load_in_subtree(self.entry, self.identity_policies)


@dataclass(slots=True)
class CredentialIndex:
    """The records of a namespace's auth methods, and its live tokens. Only scans can find them by entity or mount."""

    records: list[PolicyHolder] = field(default_factory=list)
    roles: defaultdict[str, dict[str, PolicyHolder]] = field(default_factory=lambda: defaultdict(dict))
    """By mount path and lowercase name."""
    mapped_policies: defaultdict[str, frozenset[str]] = field(default_factory=lambda: defaultdict(frozenset))
    """The policies of all group mappings, by mount path."""
    tokens: defaultdict[str, list[TokenEntry]] = field(default_factory=lambda: defaultdict(list))
    """By the ID of their entity. One token represents all that are like it, even if it ends during a report."""
    loose_tokens: list[tuple[str, TokenEntry | None]] = field(default_factory=list)
    """The sorted keys of the tokens without an entity, each with its entry if that represents others too."""

    def __len__(self) -> int:
        """Return the size, in entries of the table that `ScanScheduler` caches."""
        return len(self.records) + len(self.loose_tokens) + _TOKEN_WEIGHT * sum(map(len, self.tokens.values()))

    async def load_records(self, engine: SystemEngine, request: Request) -> None:
        """Scan the auth methods."""
        names = frozenset(await engine.components.policies.list_names()) - {ROOT_POLICY}
        mapped_policies = defaultdict[str, set[str]](set)
        async for record in iter_auth_holders(engine, request, names):
            self.records.append(record)
            if record.is_group_mapping:
                mapped_policies[record.mount_path].update(record.policy_names)
            else:
                self.roles[record.mount_path][record.name.lower()] = record
        self.mapped_policies.update((path, frozenset(names)) for path, names in mapped_policies.items())

    async def load_tokens(self, components: Components, loose_policies: frozenset[str] | None = None) -> None:
        """Scan the tokens. With `loose_policies`, a token without an entity needs one of them."""
        signatures = set()
        async for packed in iter_records(components.scope.view(TOKEN_ID_PREFIX)):
            entry = decode_entry(packed)
            if not entry.entity_id and loose_policies is not None and loose_policies.isdisjoint(entry.policies):
                continue
            if not (entry.entity_id or entry.role) and entry.path.startswith(_TOKEN_MOUNT_PATH):
                self.loose_tokens.append((entry.key, None))  # an auditor must see each directly created token
                continue
            signature = _build_signature(entry)
            if signature in signatures or not (
                components.tokens.lookup_key(entry.key) and accept_token(components, entry)
            ):
                continue
            signatures.add(signature)
            if entity := components.identity.get_entity(entry.entity_id):
                self.tokens[entity.id].append(entry)
            else:
                self.loose_tokens.append((entry.key, entry))

    def list_credentials(self, components: Components, entity: Entity) -> list[Credential]:
        """Return an entity's logins, and then its live tokens."""
        tokens = [token for entry in self.tokens.get(entity.id, ()) if (token := accept_token(components, entry))]
        logins: list[Credential] = []
        for alias in entity.aliases:
            route = _find_login_route(components, components.mounts.get_by_accessor(alias.mount_accessor), alias.name)
            metadata = alias.metadata or {}
            if route is not None and route.type.preview_logins is not None:
                logins += self._iter_own_logins(components, route, entity, alias.name, metadata)
            elif route is not None:
                roles = [_get_role(token.entry) for token in tokens if token.mount_path == route.mount.path]
                logins += self._iter_role_logins(components, route.mount, entity, [metadata.get("role", ""), *roles])
        return logins + tokens

    def list_first_logins(self, components: Components, user: PolicyHolder) -> list[Credential]:
        """Return the logins of a user that has no entity yet."""
        route = _find_login_route(components, components.mounts.get(user.mount_path), user.name)
        if route is None:
            return []
        is_blocked = components.identity.is_user_blocked(components.identity.view, route.mount, user.name)
        logins = self._iter_own_logins(components, route, None, user.name, {})
        return [login._replace(caveat=Caveat.DISABLED) if is_blocked else login for login in logins]

    def _iter_own_logins(
        self, components: Components, route: Route, entity: Entity | None, alias_name: str, metadata: Mapping[str, str]
    ) -> Iterator[Credential]:
        """Yield the logins on a mount whose callers select no role."""
        mount = route.mount
        for record_path, params in preview_logins(route, alias_name, metadata):
            if login := _draft_login(components, mount, entity, record_path and mount.path + record_path, params):
                yield login._replace(unknown_policies=self.mapped_policies.get(mount.path, frozenset()))

    def _iter_role_logins(
        self, components: Components, mount: Mount, entity: Entity, role_names: list[str]
    ) -> Iterator[Credential]:
        """Yield the logins with the roles that an entity has used, and one for all other roles, which may accept it."""
        roles = self.roles.get(mount.path, {})
        used_roles = [roles[name] for name in dict.fromkeys(map(str.lower, role_names)) if name in roles]
        used_roles = [role for role in used_roles if not role.is_token_role]  # that needs another caller's token
        for role in used_roles:
            params = TokenParams(policies=role.policy_names, no_default_policy=True)  # they include it, if it applies
            if login := _draft_login(components, mount, entity, role.path, params):
                yield login if role.accepts_any_user else login._replace(caveat=login.caveat or Caveat.POSSIBLE)
        has_other_roles = len(roles) > len(used_roles) or mount.is_external
        if has_other_roles and (login := _draft_login(components, mount, entity, "", TokenParams())):
            yield login._replace(caveat=login.caveat or Caveat.POSSIBLE)


def _find_login_route(components: Components, mount: Mount | None, alias_name: str) -> Route | None:
    """Return the route of an auth method, unless it rejects an alias that no SCIM client has provisioned."""
    route = find_auth_route(components, mount)
    return route if route and components.identity.is_login_admitted(route.mount.accessor, alias_name, ()) else None


def find_auth_route(components: Components, mount: Mount | None) -> Route | None:
    """Return the route of an auth method, or None if it is disabled or its plugin is not installed."""
    with suppress(RequestError):
        if mount is not None and not mount.tainted:
            return components.router.get_route(mount)
    return None


def preview_logins(route: Route, alias_name: str, metadata: Mapping[str, str]) -> list[LoginPreview]:
    """Return what an alias's logins would grant. An operator may have given it a name that no login can have."""
    with suppress(RequestError):
        if route.type.preview_logins is not None:
            return list(route.type.preview_logins(route.engine, alias_name, metadata))
    return []


def accept_token(components: Components, entry: TokenEntry) -> Credential | None:
    """Return a live token if the authorizer accepts its entity. Internal tokens, such as wrappers, are omitted."""
    if entry.type == SHADOW or not NON_ASSIGNABLE_POLICIES.isdisjoint(entry.policies):
        return None
    identity_policies = components.authorizers.validate_token(entry, None)
    if not isinstance(identity_policies, tuple):
        return None
    return Credential(
        entry, identity_policies, derive_owner(get_token_origin(entry), components.mounts.all()).auth_mount
    )


def build_unusable_credential(components: Components, entity: Entity) -> Credential:
    """Return what an entity without a login or a token would get with an alias."""
    entry = TokenEntry(key="", policies=(DEFAULT_POLICY,), entity_id=entity.id)
    caveat = Caveat.DISABLED if entity.disabled else Caveat.NO_LOGIN
    return Credential(entry, components.identity.get_policies(entity.id), caveat=caveat)


def _draft_login(
    components: Components, mount: Mount, entity: Entity | None, record_path: str, params: TokenParams
) -> Credential | None:
    """Return the token that a login would issue, or None if its policies make it fail."""
    entity_id = "" if entity is None else entity.id
    identity_policies = components.identity.get_policies(entity_id) if entity_id else ()
    generation = components.identity.resolve(entity_id).generation if entity_id else 0
    limits = components.mounts.get_mount_ttl_limits(mount)
    context = LoginContext(mount.path, mount.config.token_type, limits, generation)
    try:
        draft = draft_login_token(
            Login(records=(), token=params), entity_id, identity_policies, context, components.now()
        )
    except BadRequest:
        return None
    entry = replace(draft.entry, namespace=components.namespace.token_namespace_id)
    is_accepted = isinstance(components.authorizers.validate_token(entry, None), tuple)
    return Credential(entry, identity_policies, mount.path, record_path, None if is_accepted else Caveat.DISABLED)


def _get_role(entry: TokenEntry) -> str:
    _, _, role, _ = get_token_origin(entry)
    return role or str(entry.internal.get("role", ""))


def _build_signature(entry: TokenEntry) -> tuple[object, ...]:
    """Return what the tokens with the same access and the same rows share."""
    name = "" if entry.entity_id else entry.display_name
    return entry.entity_id, entry.path, _get_role(entry), name, entry.policies, entry.creators, bool(entry.num_uses)
