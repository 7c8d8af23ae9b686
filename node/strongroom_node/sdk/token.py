"""The record of a token, as it is stored and as engines see it."""

import base64
import hashlib

import msgspec

from strongroom_node.sdk.memo import memoize


class TokenEntry(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The stored state of one token, without the token itself.

    `key` is the salted ID (never the ID). Times are Unix seconds and durations are seconds; `expire_time` 0 means
    never. `num_uses` 0 means no limit, and -1 means that the last use has started.
    """

    key: str
    accessor: str = ""
    parent: str = ""
    policies: tuple[str, ...] = ()
    path: str = ""
    meta: dict[str, str] = {}
    display_name: str = ""
    num_uses: int = 0
    creation_time: float = 0.0
    creation_ttl: float = 0.0
    expire_time: float = 0.0
    last_renewal: float = 0.0
    explicit_max_ttl: float = 0.0
    max_ttl: float = 0.0
    period: float = 0.0
    renewable: bool = False
    type: str = "service"
    entity_id: str = ""
    role: str = ""
    bound_cidrs: tuple[str, ...] = ()
    no_default_policy: bool = False
    lease_id: str = ""
    internal: dict[str, object] = {}
    ttl: float = 0.0
    """The most recently granted TTL in seconds, which a renewal without an increment requests again."""
    revoked: str = ""
    """Set during revocation: "tree" also revokes the children, "spare" makes them orphans, and "keep" keeps leases."""
    due: float = 0.0
    """The time at which the expiration index next processes the token; 0 if the token is not indexed."""
    namespace: str = ""
    """The ID of the namespace that issued the token, to which its policies and its entity belong; empty for root."""
    has_signed_form: bool = False
    """Whether the token was imported from Vault and clients may hold its ID inside a longer, signed `hvs.` token."""
    creators: tuple[tuple[str, str], ...] = ()
    """The namespace ID and entity ID of each other entity through whose tokens this one was created, earliest first.

    They cannot approve its requests. Both IDs are empty for a root token without an entity.
    """
    is_carried: bool = False
    """Whether the source of a takeover issued the token. `creation_time` cannot show that, because clocks differ."""
    entity_generation: int = 0
    """How often the entity had been offboarded when the token was issued. The next offboarding invalidates it."""

    def __repr__(self) -> str:
        """Omit the metadata and the auth method's internal data."""
        return f"<TokenEntry {self.display_name or self.type} at {self.path}>"

    @property
    def is_root(self) -> bool:
        """Return whether the token has the root policy."""
        return "root" in self.policies

    @property
    def is_orphan(self) -> bool:
        """Return whether the token has no parent whose revocation would also revoke it."""
        return not self.parent


@memoize
def derive_client_id(policies: tuple[str, ...], namespace_id: str = "") -> str:
    """Derive the client ID of a token without an entity: as in Vault, a hash of its policies and its namespace."""
    text = "\x7f".join(sorted(policies)) + "\x00" + (namespace_id or "root")
    return base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()
