"""Format tokens for API responses."""

from typing import Any, Final

from strongroom_node.sdk.fields import Duration, Field, Map, StringList, Text, UnixTime
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.response import Auth
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.policies import sanitize_policies
from strongroom_node.tokens.ttl import compute_remaining_ttl


def build_auth(entry: TokenEntry, token: str, identity_policies: tuple[str, ...]) -> Auth:
    """Build the `auth` block for a created or renewed token. Pass an empty `token` if it must not be disclosed."""
    return Auth(
        client_token=token,
        accessor=entry.accessor,
        policies=list(sanitize_policies([*entry.policies, *identity_policies], add_default=False)),
        token_policies=list(entry.policies),
        identity_policies=list(identity_policies),
        no_default_policy=entry.no_default_policy,
        display_name=entry.display_name,
        metadata=entry.meta,
        lease_duration=int(entry.ttl),
        renewable=entry.renewable,
        entity_id=entry.entity_id,
        token_type=entry.type,
        orphan=entry.is_orphan,
        num_uses=entry.num_uses,
    )


def describe_token(entry: TokenEntry, token: str, identity_policies: tuple[str, ...], now: float) -> dict[str, Any]:
    """Build the data of a token lookup response."""
    data: dict[str, Any] = {
        "accessor": entry.accessor,
        "creation_time": int(entry.creation_time),
        "creation_ttl": int(entry.creation_ttl),
        "display_name": entry.display_name,
        "entity_id": entry.entity_id,
        "expire_time": format_timestamp(entry.expire_time),
        "explicit_max_ttl": int(entry.explicit_max_ttl),
        "id": token,
        "meta": entry.meta or None,
        "num_uses": entry.num_uses,
        "orphan": entry.is_orphan,
        "path": entry.path,
        "policies": list(entry.policies),
        "ttl": compute_remaining_ttl(entry.expire_time, now),
        "type": entry.type,
    }
    if entry.lease_id or entry.type == "batch":
        # The initial root token has no lease, so it has no lease fields.
        data["issue_time"] = format_timestamp(entry.creation_time)
        data["renewable"] = entry.renewable
    if entry.last_renewal:
        data["last_renewal"] = format_timestamp(entry.last_renewal)
        data["last_renewal_time"] = int(entry.last_renewal)
    if entry.role:
        data["role"] = entry.role
    if entry.period:
        data["period"] = int(entry.period)
    if entry.bound_cidrs:
        data["bound_cidrs"] = list(entry.bound_cidrs)
    if identity_policies:
        data["identity_policies"] = list(identity_policies)
        data["external_namespace_policies"] = {}
    return data


def format_timestamp(seconds: float) -> str | None:
    """Format Unix seconds as RFC 3339. Return None for 0."""
    return format_rfc3339(seconds) if seconds else None


TOKEN_DETAILS: Final[dict[str, Field]] = {
    "display_name": Text("Display name of the token."),
    "policies": StringList("Policies of the token."),
    "identity_policies": StringList("Policies of the token's entity and its groups."),
    "ttl": Duration("Time until the token expires; 0 if it never does."),
    "creation_ttl": Duration("TTL at creation."),
    "explicit_max_ttl": Duration("Maximum lifetime, regardless of renewals."),
    "period": Duration("TTL after each renewal of a periodic token."),
    "creation_time": UnixTime("When the token was created."),
    "path": Text("Path that created the token."),
    "role": Text("Token role that created the token."),
    "type": Text("`service` or `batch`."),
    "meta": Map("Metadata of the token."),
    "bound_cidrs": StringList("CIDR blocks from which the token may be used."),
    "entity_id": Text("ID of the token's entity."),
    "created_by": StringList("The other entities through whose tokens it was created, if you may list them."),
    "accessor": Text("Accessor of the token."),
    "id": Text("The token itself; empty if it was looked up by its accessor.", secret=True),
}
"""The fields of a lookup, for OpenAPI, `path-help` and the web UI."""
