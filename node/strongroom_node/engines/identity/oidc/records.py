"""The stored records of OpenID Connect. Times are in Unix seconds, and durations are in seconds."""

from typing import Final

import msgspec

DAY_SECONDS: Final = 86400
WILDCARD: Final = "*"


class OIDCRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Base class of the OIDC records. Their repr never includes their contents."""

    def __repr__(self) -> str:
        """Show only the type."""
        return f"<{type(self).__name__}>"


class Config(OIDCRecord, frozen=True, kw_only=True, omit_defaults=True):
    """The identity token configuration. An empty `issuer` selects the active node's address."""

    issuer: str = ""


class SigningKey(OIDCRecord, frozen=True, kw_only=True, omit_defaults=True):
    """A key pair. `private` is PKCS#8, and empty once retired. `public` is a JWK with `kid`, `alg` and `use`."""

    public: dict[str, str]
    private: bytes = b""
    expires_at: int = msgspec.field(name="ends", default=0)
    """When a retired key stops verifying tokens; 0 for the current and the next key."""


class NamedKey(OIDCRecord, frozen=True, kw_only=True, omit_defaults=True):
    """A rotating key. `next_key` signs after the next rotation, and is published in advance."""

    algorithm: str
    allowed_client_ids: tuple[str, ...]
    rotation_period: int
    verification_ttl: int
    signing_key: SigningKey = msgspec.field(name="signing")
    next_key: SigningKey = msgspec.field(name="following")
    retired: tuple[SigningKey, ...] = ()
    rotated_at: int = msgspec.field(name="rotated")

    @property
    def next_rotation_time(self) -> int:
        """Return the time of the next automatic rotation."""
        return self.rotated_at + self.rotation_period

    def allows_client(self, client_id: str) -> bool:
        """Return whether the key may sign tokens for this client."""
        return client_id in self.allowed_client_ids or WILDCARD in self.allowed_client_ids


class Role(OIDCRecord, frozen=True, kw_only=True, omit_defaults=True):
    """An identity token role: the signing key, audience, claims template and TTL."""

    key: str
    client_id: str
    template: str = ""
    ttl: int = DAY_SECONDS


class Scope(OIDCRecord, frozen=True, kw_only=True, omit_defaults=True):
    """A set of claims that clients may request."""

    template: str = ""
    description: str = ""


class Assignment(OIDCRecord, frozen=True, kw_only=True, omit_defaults=True):
    """The entities and groups that may log in to a client."""

    entity_ids: tuple[str, ...] = ()
    group_ids: tuple[str, ...] = ()


class OIDCClient(OIDCRecord, frozen=True, kw_only=True, omit_defaults=True):
    """An application that users log in to. A public client has no secret."""

    client_id: str
    client_secret: str = ""
    client_type: str = "confidential"
    key: str = "default"
    redirect_uris: tuple[str, ...] = ()
    assignments: tuple[str, ...] = ()
    id_token_ttl: int = DAY_SECONDS
    access_token_ttl: int = DAY_SECONDS


class OIDCProvider(OIDCRecord, frozen=True, kw_only=True, omit_defaults=True):
    """An OIDC provider: its allowed clients and supported scopes."""

    issuer: str = ""
    allowed_client_ids: tuple[str, ...] = ()
    scopes_supported: tuple[str, ...] = ()

    def allows_client(self, client_id: str) -> bool:
        """Return whether this client may use the provider."""
        return client_id in self.allowed_client_ids or WILDCARD in self.allowed_client_ids


class Grant(OIDCRecord, frozen=True, kw_only=True, omit_defaults=True):
    """A user's authorization of a client, represented first by a code and then by an access token."""

    provider: str
    client: str
    client_id: str
    entity_id: str
    scopes: tuple[str, ...] = ()
    redirect_uri: str = ""
    nonce: str = ""
    auth_time: int = msgspec.field(name="authenticated", default=0)
    code_challenge: str = ""
    code_challenge_method: str = ""
    entity_generation: int = 0
