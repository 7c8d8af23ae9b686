"""Reject a role that admits everyone, because its issuer signs anyone's tokens with an audience of their choice."""

from typing import Final

from strongroom_node.auth.jwt.record import Config, Role
from strongroom_node.sdk.errors import BadRequest

_SHARED_HOSTS: Final = ("token.actions.githubusercontent.com", "gitlab.com", "app.terraform.io", "accounts.google.com")
"""The issuers without their scheme. One with a path, as a GitHub enterprise may have, signs for only one customer."""

_KEY_SET_PREFIXES: Final = (*(f"https://{host}/" for host in _SHARED_HOSTS), "https://www.googleapis.com/oauth2/")


def has_shared_issuer(config: Config) -> bool:
    """Return whether a mount accepts the tokens of an issuer that is known to sign for everyone."""
    if issuer := config.bound_issuer or config.oidc_discovery_url:
        return issuer.lower().removeprefix("https://").rstrip("/") in _SHARED_HOSTS
    return any(source.jwks_url.lower().startswith(_KEY_SET_PREFIXES) for source in config.split_by_key_set())


def is_unbound(role: Role) -> bool:
    """Return whether a role accepts a JWT of any subject. An OIDC login is limited by the provider's client instead."""
    return role.role_type == "jwt" and not (role.bound_subject or role.bound_claims)


def build_unbound_role_error(name: str) -> BadRequest:
    """Build the error for an unbound role of a shared issuer."""
    return BadRequest(
        f'this issuer signs tokens for everyone, with any audience, so the role "{name}" needs bound_claims or '
        'bound_subject; to admit everyone, set bound_claims_type=glob and bind "sub" to "*"'
    )
