"""The answer of an auth method to a login, or to the renewal of a token that a login gave."""

from typing import Any

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.token_fields import TokenParams


class Renewal(msgspec.Struct, frozen=True, kw_only=True):
    """What a login of today would give to the bearer of a token that is renewed. Of `token` only durations count."""

    groups: list[str] | None = None
    """The caller's groups, in the method's own names. The caller becomes a member of exactly those external groups of
    this mount that have one of these names as an alias. None means no groups at a login, and no change at a renewal."""
    token: TokenParams = TokenParams()
    """As the user or role has them, with the policies that the method's own maps add."""


class Login(Renewal, frozen=True, kw_only=True):
    """The caller, as far as the method knows them, and how their token should be. The core makes the token."""

    records: tuple[str, ...]
    """Storage keys of the role, user or configuration that `token` was read from. If one of them changes while the
    second factor is awaited, the caller has to log in again."""
    alias: str = ""
    """Names the caller. Unless people type it (`EngineType.login_path`), another spelling is another caller."""
    former_aliases: tuple[str, ...] = ()
    """A caller who had one of these keeps the entity."""
    alias_metadata: dict[str, str] = {}
    display_name: str = ""
    metadata: dict[str, str] = {}
    """Shown with the token, and in audit records."""
    internal: dict[str, Any] = {}
    """Kept with the token. The method gets it back at a renewal, as `Request.secret_data`."""
    equivalent_aliases: tuple[str, ...] = ()
    """Spellings that name the same caller. The first one that has an entity is used in place of `alias`."""

    def __repr__(self) -> str:
        """Without metadata and what the method keeps."""
        return f"<Login {self.display_name}>"


def require_unchanged(before: object, now: object) -> None:
    """Refuse a login whose role was changed, or is gone, since another server was asked about it. Raises BadRequest."""
    if now != before:
        raise BadRequest("the configuration was changed during the login: log in again")


def require_same_policies(token: TokenEntry, today: TokenParams) -> None:
    """Refuse a renewal if a login of today would give other policies. Raises BadRequest."""
    if set(token.policies) - {"default"} != set(today.policies) - {"default"}:
        raise BadRequest("failed to renew entry: policies have changed, not renewing")
