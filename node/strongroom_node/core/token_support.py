"""The node services that `auth/token/` needs in addition to the token store."""

from dataclasses import replace

import msgspec

from strongroom_node.auth import registry as auth_registry
from strongroom_node.core.approvals.child_tokens import ChildTokenAccess
from strongroom_node.core.authorizer import Authorizers
from strongroom_node.core.denied_objects import is_object_denied
from strongroom_node.core.dependencies import DescendantAccess
from strongroom_node.core.external_groups import sync_groups_at_renewal
from strongroom_node.core.mounts.router import Router
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.expiration.leases import LeaseStore
from strongroom_node.expiration.worker import ExpirationWorker
from strongroom_node.identity import token_creators
from strongroom_node.identity.store import IdentityStore
from strongroom_node.lease_index.index import build_detached_directory
from strongroom_node.policy.store import PolicyStore
from strongroom_node.policy.visibility import get_folder
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.engine import EngineType
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_node.tokens.engine import ENGINE
from strongroom_node.tokens.mount import TokenEngine
from strongroom_node.tokens.policies import require_still_granted, sanitize_policies
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.ttl import RequestedTTL, TTLLimits, compute_ttl


class CoreTokenSupport:
    """Implements `tokens.mount.TokenSupport`."""

    def __init__(
        self,
        mounts: MountTable,
        router: Router,
        policies: PolicyStore,
        identity: IdentityStore,
        authorizers: Authorizers,
        expiration: ExpirationWorker,
        leases: LeaseStore,
        descendants: DescendantAccess,
    ) -> None:
        self._mounts = mounts
        self._router = router
        self._policies = policies
        self._identity = identity
        self._authorizers = authorizers
        self._expiration = expiration
        self._leases = leases
        self._descendants = descendants

    def is_sudo(self, request: Request) -> bool:
        """Return whether the caller's token is root or has sudo on the request's path."""
        return request.auth is not None and self._authorizers.get(request).has_sudo(Operation.UPDATE, request.path)

    async def require_approval_and_mfa_inherited(self, request: Request, draft: TokenEntry) -> None:
        """Raise BadRequest if a new token would bypass an approval or MFA requirement of the request's token.

        A requirement counts as inherited only if the new token has the same entity as its creator. Otherwise the
        creator could approve the new token's requests.
        """
        parent = request.auth
        if parent is None or not (patterns := self._authorizers.get(request).list_conditional_patterns()):
            return
        child = msgspec.structs.replace(draft, namespace=request.resolved_namespace.token_namespace_id)
        identity_policies = self.get_identity_policies(child.entity_id)
        is_same_identity = (child.namespace, child.entity_id) == (parent.namespace, parent.entity_id)
        inherited_policies = frozenset((*child.policies, *identity_policies) if is_same_identity else ())
        access = ChildTokenAccess(
            await self._authorizers.load_for_token(child, identity_policies),
            has_entity=bool(child.entity_id),
            has_canonicalizer=lambda path: self._router.find_canonicalizer(path) is not None,
            is_in_child_namespace=self._mounts.is_in_child_namespace,
        )
        async for policy, pattern in iter_time_sliced(patterns):
            if policy not in inherited_policies and access.may_access(pattern):
                raise BadRequest(
                    f'policy "{policy}" requires approval or MFA on "{pattern}"; a new token that may have access '
                    "there, or that can create tokens, must keep that policy and the caller's entity"
                )

    def policy_exists(self, name: str) -> bool:
        """Return whether a policy with this name exists."""
        return self._policies.exists(name)

    def get_identity_policies(self, entity_id: str) -> tuple[str, ...]:
        """Return the policies of an entity and its groups."""
        return self._identity.get_policies(entity_id) if entity_id else ()

    def record_creator_names(self, draft: TokenEntry, parent: TokenEntry) -> TokenEntry:
        """Return a new token with the names of the other entities that have created it."""
        return token_creators.record_names(self._identity, draft, parent)

    def name_creators(self, request: Request, entry: TokenEntry) -> list[str]:
        """Return the names of the other entities that have created a token, if the caller may list them."""

        def is_visible(path: str) -> bool:
            authorizer = self._authorizers.get(request)
            return authorizer.decide(Operation.LIST, get_folder(path)).allowed and not is_object_denied(
                authorizer, path
            )

        return list(filter(None, token_creators.list_names(self._identity, entry, is_visible=is_visible)))

    async def resolve_entity_alias(self, alias: str) -> tuple[str, int]:
        """Return the entity ID and generation for an alias on the token mount, creating the entity if needed.

        A disabled entity has generation 0 here, so that a token requested during its offboarding never becomes valid.
        """
        mount = self._mounts.all()["auth/token/"]
        entity_id = await self._identity.ensure_entity(mount, alias, {}, is_user_input=True)
        return entity_id, self._identity.get_generation(entity_id) if self._identity.is_active(entity_id) else 0

    def get_mount_ttl_limits(self, path: str) -> TTLLimits:
        """Return the lease limits of the mount that serves a path."""
        return self._router.get_mount_ttl_limits(path)

    async def renew_login(self, entry: TokenEntry, request: Request, now: float) -> TokenParams | None:
        """Let the auth method that issued a token approve its renewal, or reject it by raising."""
        route = self._router.find(entry.path)
        if route is None or route.type.renew_login is None:
            return None
        renewal = Request(
            operation=Operation.RENEW,
            path=entry.path,
            mount=route.mount,
            auth=entry,
            increment=request.get("increment", 0.0),
            secret_data=dict(entry.internal),
            remote_address=request.remote_address,
            client_certificate=request.client_certificate,
            client_chain=request.client_chain,
        )
        response = await route.type.renew_login(route.engine, renewal)
        login = None if response is None else response.login
        if login is None:
            return None
        params = login.token
        if not route.mount.is_external and route.mount.type in auth_registry.BUILTIN:
            granted = sanitize_policies(params.policies, add_default=False)
            require_still_granted(entry.policies, is_granted=lambda name: name in granted)
        elif not params.max_ttl:
            # A plugin may omit the policies and the limit at a renewal, which must not lift it.
            params = msgspec.structs.replace(params, max_ttl=entry.max_ttl)
        if entry.entity_id and login.groups is not None:
            # A renewal past a lowered maximum TTL must be rejected before it changes a membership.
            requested_ttl = RequestedTTL(period=params.period, max_ttl=params.max_ttl)
            compute_ttl(requested_ttl, self.get_mount_ttl_limits(entry.path), entry.creation_time, now)
            await sync_groups_at_renewal(self._identity, self._descendants, route, entry.entity_id, login.groups)
        return params

    async def expire_detached_leases(self, token_key: str) -> None:
        """Expire the leases that a deleted role's token has left. `token_key` is its salted ID or accessor."""
        await self._leases.expire_detached_leases(build_detached_directory(token_key))

    def start_tidy(self, kind: str) -> bool:
        """Start a tidy operation for tokens or leases. Return False if one is already running."""
        return self._expiration.start_tidy(kind)


def build_token_engine_type(tokens: TokenStore, support: CoreTokenSupport) -> EngineType:
    """Return the engine type of `auth/token/`, bound to a token store."""
    return replace(ENGINE, create=lambda context: TokenEngine(context, tokens, support))
