"""The engine of the `auth/token/` mount, which gives its path handlers the token store and the core services."""

from typing import Protocol

from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_node.tokens.roles import ROLES, TokenRole
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.tombstones import DeletionGuard
from strongroom_node.tokens.ttl import TTLLimits


class TokenSupport(Protocol):
    """The part of the core that the token engine needs."""

    def is_sudo(self, request: Request) -> bool:
        """Return whether the request's token has the sudo capability on the request's path."""

    async def require_approval_and_mfa_inherited(self, request: Request, draft: TokenEntry) -> None:
        """Raise BadRequest if a new token would bypass an approval or MFA requirement of the request's token."""

    def policy_exists(self, name: str) -> bool:
        """Return whether a policy with this name exists."""

    def get_identity_policies(self, entity_id: str) -> tuple[str, ...]:
        """Return the policies of an entity and its groups."""

    def record_creator_names(self, draft: TokenEntry, parent: TokenEntry) -> TokenEntry:
        """Return a new token with the names of the other entities that have created it."""

    def name_creators(self, request: Request, entry: TokenEntry) -> list[str]:
        """Return the names of the other entities that have created a token, if the caller may list them."""

    async def resolve_entity_alias(self, alias: str) -> tuple[str, int]:
        """Return the ID and generation of the entity with this alias on the token mount, creating it if needed."""

    def get_mount_ttl_limits(self, path: str) -> TTLLimits:
        """Return the default and maximum lease TTL of the mount that serves a path."""

    async def renew_login(self, entry: TokenEntry, request: Request, now: float) -> TokenParams | None:
        """Return the current token parameters from the auth method that issued a token, or None if it has none.

        Raises an error if the auth method denies the renewal.
        """

    async def expire_detached_leases(self, token_key: str) -> None:
        """Expire the leases that a deleted role's token has left. `token_key` is its salted ID or accessor."""

    def start_tidy(self, kind: str) -> bool:
        """Start tidying "tokens" or "leases" in the background. Return False if that tidy is already running."""


class TokenEngine(Engine):
    """The engine behind `auth/token/`. `store` holds the tokens, and `support` is the interface to the core."""

    def __init__(self, context: MountContext, store: TokenStore, support: TokenSupport) -> None:
        super().__init__(context)
        self.store = store
        self.support = support

    def get_role(self, name: str) -> TokenRole | None:
        """Return the token role with this name, or None."""
        return ROLES.get(self.store.view, name)

    def guard_against_deletion(self, role: TokenRole) -> DeletionGuard:
        """Return the guard for a token of a role that was read since the last await."""
        view = self.store.view
        key = ROLES.prefix + role.name
        return DeletionGuard(self.store.tombstones, view, {key: view.get_modify_index(key)})
