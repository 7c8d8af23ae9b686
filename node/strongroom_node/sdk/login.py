"""The result that an auth method returns for a login, or for the renewal of a token issued by a login."""

from typing import Any, NamedTuple

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.token_fields import TokenParams


class Renewal(msgspec.Struct, frozen=True, kw_only=True):
    """What a fresh login would grant the holder of a token that is being renewed. Only the TTLs of `token` apply.

    A built-in method's renewal is rejected if `token` lacks one of the renewed token's policies.
    """

    groups: list[str] | None = None
    """The caller's groups, as the auth method names them.

    The caller becomes a member of exactly those external groups of this mount that have one of these names as an alias.
    None means no groups at login, and no change at renewal.
    """
    token: TokenParams = TokenParams()
    """The token parameters of the user or role, including policies added by the method's own mappings."""


class Login(Renewal, frozen=True, kw_only=True):
    """The authenticated caller and the parameters of their token. The core creates the token."""

    records: tuple[str, ...]
    """Storage keys of the role, user or configuration that `token` was read from.

    If one of them changes while MFA is pending, the caller has to log in again.
    """
    alias: str = ""
    """The name of the caller's entity alias.

    It is case-insensitive if the `EngineType` sets `is_case_insensitive`, or if its `login_path` contains `{username}`.
    """
    former_aliases: tuple[str, ...] = ()
    """Earlier names of the alias. A caller whose stored alias has one of these names keeps the same entity."""
    alias_metadata: dict[str, str] = {}
    display_name: str = ""
    metadata: dict[str, str] = {}
    """Returned with the token, and written to audit records."""
    internal: dict[str, Any] = {}
    """Stored with the token, and passed back to the method at renewal as `Request.secret_data`."""
    equivalent_aliases: tuple[str, ...] = ()
    """Spellings that name the same caller. The first one that has an entity is used in place of `alias`."""
    is_renewable: bool = True

    def __repr__(self) -> str:
        """Omit the metadata and the internal data."""
        return f"<Login {self.display_name}>"


class LoginPreview(NamedTuple):
    """What a caller's next login would grant, as far as the mount's own records decide it."""

    record_path: str
    """The path of the caller's own user or role, relative to the mount; empty if there is none."""
    token: TokenParams


def require_unchanged(before: object, current: object) -> None:
    """Raise BadRequest if a login's role was changed or deleted while an external server was being queried.

    `before` is the record that the login started with, and `current` is the record as it is stored now.
    """
    if current != before:
        raise BadRequest("the configuration was changed during the login: log in again")


def require_same_policies(token: TokenEntry, current_params: TokenParams) -> None:
    """Reject a renewal with BadRequest if `current_params`, which a new login would get, have different policies."""
    if set(token.policies) - {"default"} != set(current_params.policies) - {"default"}:
        raise BadRequest("failed to renew entry: policies have changed, not renewing")
