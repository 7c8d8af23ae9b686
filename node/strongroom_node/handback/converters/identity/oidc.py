"""Identity tokens and the OIDC provider: keys, roles, scopes, assignments, clients and providers."""

from collections.abc import Callable
from typing import Any, Final

from strongroom_node.engines.identity.oidc import jws, store
from strongroom_node.engines.identity.oidc.clients import CLIENT_TYPES
from strongroom_node.engines.identity.oidc.grants import GRANT_PREFIX
from strongroom_node.engines.identity.oidc.records import (
    WILDCARD,
    Assignment,
    Config,
    NamedKey,
    OIDCClient,
    OIDCProvider,
    OIDCRecord,
    Role,
    Scope,
    SigningKey,
)
from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.identity.names import qualify_id
from strongroom_node.handback.converters.route_names import report_unroutable_name, require_routable_name
from strongroom_node.handback.go_values import format_time
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.takeover.errors import Obsolete, Omitted

_CONFIG: Final = Layout(Config, custom="issuer")
Layout(SigningKey, custom="public private expires_at")
_KEY: Final = Layout(
    NamedKey,
    copied="algorithm=signing_algorithm allowed_client_ids",
    durations="rotation_period verification_ttl",
    custom="signing_key next_key retired rotated_at",
)
_ROLE: Final = Layout(Role, copied="key client_id template", durations="ttl=token_ttl")
_SCOPE: Final = Layout(Scope, copied="template description")
_ASSIGNMENT: Final = Layout(Assignment, custom="entity_ids group_ids")
_CLIENT: Final = Layout(
    OIDCClient,
    copied="client_id client_secret key redirect_uris assignments",
    durations="id_token_ttl access_token_ttl",
    custom="client_type",
)
_PROVIDER: Final = Layout(OIDCProvider, copied="issuer allowed_client_ids scopes_supported")


def convert_oidc(mount: HandbackMount) -> None:
    """Convert the OIDC records, which we store outside `identity/`."""
    namespace = mount.namespace
    if (record := namespace.get(f"oidc/{store.CONFIG.prefix}")) is not None:
        with mount.item("oidc/config") as item:
            if not (issuer := item.decode(record, _CONFIG).issuer):
                raise Obsolete
            # The target's key `oidc_tokens/config/` ends with a slash, which no file name can keep.
            raise Omitted(f"operator migrate would lose it: write it again in the target, with issuer={issuer}")
    _convert_table(mount, store.KEYS.prefix, "oidc_tokens/named_keys/", _KEY, _encode_key)
    _convert_table(mount, store.ROLES.prefix, "oidc_tokens/roles/", _ROLE)
    _convert_table(mount, store.SCOPES.prefix, "oidc_provider/scope/", _SCOPE)
    _convert_table(mount, store.ASSIGNMENTS.prefix, "oidc_provider/assignment/", _ASSIGNMENT, _encode_assignment)
    _convert_table(mount, store.CLIENTS.prefix, "oidc_provider/client/", _CLIENT, _encode_client)
    _convert_table(mount, store.PROVIDERS.prefix, "oidc_provider/provider/", _PROVIDER)
    if next(namespace.scan(f"oidc/{GRANT_PREFIX}"), None) is not None:
        mount.report_change("oidc/provider/", "authorization codes and access tokens do not return")
    namespace.discard(*(f"oidc/{prefix}" for prefix in (GRANT_PREFIX, store.ROTATION_INDEX, store.CLIENT_IDS)))


def _convert_table[T: OIDCRecord](
    mount: HandbackMount,
    prefix: str,
    target_prefix: str,
    layout: Layout[T],
    encode: Callable[[HandbackMount, HandbackItem, str, T], dict[str, Any]] | None = None,
) -> None:
    for record in mount.namespace.scan(f"oidc/{prefix}"):
        # The target replaces a missing default key or provider with one that allows every client.
        is_essential = record.name == store.DEFAULT
        with mount.item(f"oidc/{prefix}{record.name}", f"oidc_{prefix[:-1]}s", is_essential=is_essential) as item:
            value = item.decode(record, layout)
            if prefix in {store.ROLES.prefix, store.PROVIDERS.prefix}:
                require_routable_name(mount.handback, item, record.name)
            else:
                report_unroutable_name(mount.handback, item, record.name)
            fields = {} if encode is None else encode(mount, item, record.name, value)
            item.put(target_prefix + record.name, layout.encode(value) | fields)


def _encode_key(mount: HandbackMount, item: HandbackItem, _name: str, key: NamedKey) -> dict[str, Any]:
    retired = [pair for pair in key.retired if pair.expires_at > mount.handback.now]
    ring = [*retired, key.signing_key, key.next_key]
    for pair in ring:
        item.put(f"oidc_tokens/public_keys/{pair.public['kid']}", pair.public)
    return {
        "key_ring": [{"key_id": pair.public["kid"], "expire_at": format_time(pair.expires_at)} for pair in ring],
        "signing_key": _encode_private_jwk(key.signing_key),
        "next_signing_key": _encode_private_jwk(key.next_key),
        "next_rotation": format_time(key.next_rotation_time),
    }


def _encode_private_jwk(pair: SigningKey) -> dict[str, Any]:
    return {**jws.load_private_key(pair).as_dict(private=True), **pair.public}


def _encode_assignment(mount: HandbackMount, item: HandbackItem, _name: str, assignment: Assignment) -> dict[str, Any]:
    lists = {"entity_ids": assignment.entity_ids, "group_ids": assignment.group_ids}
    if any(WILDCARD in ids for ids in lists.values()):
        item.report_change(f"its {WILDCARD} matches no entity: give its clients the assignment {store.ALLOW_ALL}")
    return {
        name: [member if member == WILDCARD else qualify_id(mount.namespace, member) for member in ids]
        for name, ids in lists.items()
    }


def _encode_client(mount: HandbackMount, _item: HandbackItem, name: str, client: OIDCClient) -> dict[str, Any]:
    return {"name": name, "namespace_id": mount.namespace.namespace.id, "type": CLIENT_TYPES.index(client.client_type)}
