"""Check that a client can administer a new cluster, which has neither a root token nor recovery keys."""

from collections.abc import AsyncGenerator, Callable, Collection, Iterator
from contextlib import aclosing
from typing import Final, cast

import structlog
from msgspec.structs import replace

from strongroom_node.auth.approle.engine import AppRoleEngine
from strongroom_node.auth.approle.secret_id_store import SECRET_ID_PREFIX
from strongroom_node.core.components import Components
from strongroom_node.identity import groups
from strongroom_node.policy.acl_cache import PolicyLimitExceeded
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.system.engine import SystemEngine
from strongroom_node.system.policy_tools.holders import PolicyHolder, iter_holders

_PREFIXES: Final = ("sys/policies/acl/", "sys/policy/", "sys/auth/")
_RECOVERY_KEYS_PATH: Final = "sys/rotate/recovery/init"
"""With a write to this path or below one of `_PREFIXES`, a client can grant itself whatever else it needs."""

_METHODS_THAT_NEED_CONFIG: Final = frozenset({"azure", "github", "jwt", "kubernetes", "ldap", "oidc", "okta", "radius"})
"""The built-in auth methods that reject every login until their `config` is written."""

_ROOT_POLICY: Final = "root"
_DESCRIBED_CLIENTS_MAX: Final = 5

_log = structlog.get_logger("server")


async def explain_lockout(components: Components, tokens: Collection[str], *, is_known: Callable[[str], bool]) -> str:
    """Return why no client can administer the cluster, or "" if one can. `is_known` tests a token or a role ID."""
    auth_mounts = [mount for mount in components.mounts.all().values() if mount.is_auth and mount.type != "token"]
    entries = [entry for entry in map(components.tokens.lookup, filter(is_known, tokens)) if entry is not None]
    if not auth_mounts and not entries:
        return (
            "no client could log in after the initialize requests, because the root token is revoked with its"
            " children: enable an auth method in the root namespace, or create an orphan token with an id"
        )
    clients = []
    async with aclosing(_iter_clients(components, entries, is_known)) as candidates:
        async for name, entry in candidates:
            if await _can_administer(components, entry):
                return ""
            clients.append(f"{name} has {_describe_policies(components, entry)}")
    for mount in auth_mounts:
        if mount.is_external or components.plugins.find_package(mount.plugin_kind, mount.type):
            _log.warning("cannot verify that a login of a plugin can administer the cluster", mount=mount.path)
            return ""
    return (
        "no user, role or token could administer the cluster after the initialize requests"
        f" ({'; '.join(clients[:_DESCRIBED_CLIENTS_MAX]) or 'none has a policy'}): give one a policy that may"
        f" write to sys/policies/acl/*, or with sudo to sys/auth/* or {_RECOVERY_KEYS_PATH}; a login cannot have root,"
        " a policy that expires does not count, an auth method needs its config,"
        " and an AppRole role needs a role_id that a request sets, and a secret ID"
    )


async def _iter_clients(
    components: Components, entries: Collection[TokenEntry], is_known: Callable[[str], bool]
) -> AsyncGenerator[tuple[str, TokenEntry]]:
    """Yield the name of each token, user, role, entity and group, and a token with its policies."""
    for entry in entries:
        yield "a token", entry
    route = components.router.get_route(components.mounts.all()["sys/"])
    engine = cast("SystemEngine", route.engine)
    request = Request(Operation.READ, "")
    async with aclosing(iter_holders(engine, request, await components.policies.list_names())) as holders:
        async for holder in holders:
            if _can_log_in(components, holder) and not _lacks_approle_credentials(components, holder.path, is_known):
                yield holder.path, TokenEntry(key="", policies=holder.policy_names)


def _can_log_in(components: Components, holder: PolicyHolder) -> bool:
    identity = components.identity
    if holder.kind == "auth":  # a token role needs a token, and a login with the root policy is rejected
        route = components.router.find(holder.path)
        return (
            not holder.path.startswith("auth/token/")
            and _ROOT_POLICY not in holder.policy_names
            and (route is None or _is_configured(components, route.mount.accessor))
        )
    if holder.kind == "entity":
        entity = identity.get_entity(holder.entity_id)
        return entity is not None and any(_is_configured(components, alias.mount_accessor) for alias in entity.aliases)
    group = identity.get_group_by_name(holder.path.removeprefix("identity/group/name/"))
    return group is not None and bool(
        (group.alias and _is_configured(components, group.alias.mount_accessor))
        or groups.count_members(identity.view, group.id)
        or groups.list_children(identity.view, group.id)
    )


def _is_configured(components: Components, accessor: str) -> bool:
    """Return whether an auth mount has the configuration that its logins need."""
    mount = components.mounts.get_by_accessor(accessor)
    return mount is not None and (
        mount.is_external
        or mount.type not in _METHODS_THAT_NEED_CONFIG
        or components.scope.view(mount.storage_prefix).get("config") is not None
    )


def _expires(components: Components, policy_name: str) -> bool:
    return any(stored.settings.expires_at for stored in components.policies.load_policies((policy_name,)))


def _lacks_approle_credentials(components: Components, path: str, is_known: Callable[[str], bool]) -> bool:
    """Return whether a path is that of an AppRole role whose role ID no client knows, or that lacks a secret ID."""
    route = components.router.find(path)
    if route is None or not isinstance(engine := route.engine, AppRoleEngine):
        return False
    role = engine.get_role(path.rpartition("/")[2])
    if role is None or not is_known(role.role_id):
        return True
    return role.bind_secret_id and not engine.view.list_page(f"{SECRET_ID_PREFIX}{role.secret_id_prefix}/", "", 1)


async def _can_administer(components: Components, entry: TokenEntry) -> bool:
    identity_policies = components.authorizers.validate_token(entry, None)
    if not isinstance(identity_policies, tuple):
        return False
    # What counts is the access that remains once the policies with an expiry are gone.
    entry = replace(entry, policies=tuple(name for name in entry.policies if not _expires(components, name)))
    identity_policies = tuple(name for name in identity_policies if not _expires(components, name))
    try:
        authorizer = await components.authorizers.load_for_token(entry, identity_policies)
    except PolicyLimitExceeded:
        return False
    for path in _iter_administrative_paths(components, (*entry.policies, *identity_policies)):
        decision = await authorizer.load_decision(Operation.UPDATE, path)
        if decision.is_granted and (decision.sudo or path != _RECOVERY_KEYS_PATH):  # its handler checks for sudo
            return True
    return False


def _iter_administrative_paths(components: Components, policy_names: tuple[str, ...]) -> Iterator[str]:
    """Yield the paths to try, including one for each rule that allows only some names, such as `sys/auth/team-*`."""
    yield _RECOVERY_KEYS_PATH
    yield from (prefix + "x" for prefix in _PREFIXES)
    for stored in components.policies.load_policies(policy_names):
        patterns = (rule.path for rule in stored.parse().rules if rule.path.startswith(_PREFIXES))
        yield from (pattern.replace("*", "x").replace("+", "x") for pattern in patterns)


def _describe_policies(components: Components, entry: TokenEntry) -> str:
    names = (name if components.policies.exists(name) else f"the unknown policy {name}" for name in entry.policies)
    return " and ".join(names) or "no policy"
