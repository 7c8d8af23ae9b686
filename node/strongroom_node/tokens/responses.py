"""The fields of a token lookup's response, for OpenAPI, `path-help` and the web UI."""

from typing import Final

from strongroom_node.sdk.fields import Duration, Field, Map, StringList, Text, UnixTime

TOKEN_DETAILS: Final[dict[str, Field]] = {
    "display_name": Text("Name of the token."),
    "policies": StringList("Policies of the token."),
    "identity_policies": StringList("Policies of the token's entity and its groups."),
    "ttl": Duration("Time until the token expires; 0 if it never does."),
    "creation_ttl": Duration("TTL at creation."),
    "explicit_max_ttl": Duration("Limit of the lifetime, regardless of renewals."),
    "period": Duration("TTL after each renewal of a periodic token."),
    "creation_time": UnixTime("When the token was created."),
    "path": Text("Path that created the token."),
    "role": Text("Token role that created the token."),
    "type": Text("`service` or `batch`."),
    "meta": Map("Metadata of the token."),
    "bound_cidrs": StringList("Networks from which the token may be used."),
    "entity_id": Text("ID of the token's entity."),
    "accessor": Text("Accessor of the token."),
    "id": Text("The token itself; empty if it was looked up by its accessor.", secret=True),
}
