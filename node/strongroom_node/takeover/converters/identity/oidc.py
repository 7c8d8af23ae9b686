"""Convert Vault's identity token and OIDC provider records: keys, roles, scopes, assignments, clients and providers.

Each `mount.item` block converts one object atomically. Raising `Omitted` skips an object that cannot be converted, and
raising `Obsolete` skips one that no client needs.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

from strongroom_node.engines.identity.oidc import jws, store
from strongroom_node.engines.identity.oidc.clients import CLIENT_TYPES
from strongroom_node.engines.identity.oidc.keys import ROTATION_SECONDS_MIN
from strongroom_node.engines.identity.oidc.records import (
    DAY_SECONDS,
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
from strongroom_node.engines.identity.oidc.template import validate_template
from strongroom_node.sdk.records import Records
from strongroom_node.takeover.context import MountConverter, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.errors import Obsolete, Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.go_json import decode_json
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome

_PUBLIC_KEYS_PREFIX: Final = "oidc_tokens/public_keys/"
_ROLES_PREFIX: Final = "oidc_tokens/roles/"
_CLIENTS_PREFIX: Final = "oidc_provider/client/"


def convert(mount: SourceMount) -> None:
    """Convert the OIDC records in dependency order. Other steps in `registry.STEPS` convert the rest of `identity/`."""
    if record := mount.get("oidc_tokens/config/"):
        with mount.item("oidc/config") as item:
            config = Config(issuer=item.read_json(record).text("issuer"))
            store.CONFIG.put(item.tx.for_view(mount.namespace.components.identity.oidc), "", None, config)
    mount.discard(f"oidc_provider/assignment/{store.ALLOW_ALL}")
    _convert_table(mount, "oidc_tokens/named_keys/", store.KEYS, _read_key)
    _convert_table(mount, _ROLES_PREFIX, store.ROLES, _read_role)
    _convert_table(mount, "oidc_provider/scope/", store.SCOPES, _read_scope)
    _convert_table(mount, "oidc_provider/assignment/", store.ASSIGNMENTS, _read_assignment)
    _convert_table(mount, _CLIENTS_PREFIX, store.CLIENTS, _read_client)
    _convert_table(mount, "oidc_provider/provider/", store.PROVIDERS, _read_provider)
    mount.discard(_PUBLIC_KEYS_PREFIX)
    record = mount.get(f"oidc_provider/provider/{store.DEFAULT}")
    # If the default provider could not be converted, store one that allows no client. Otherwise the built-in default
    # provider would apply, and it allows every client.
    if record is not None and record.outcome == Outcome.OMITTED:
        with mount.item(f"oidc/provider/{store.DEFAULT}") as item:
            tx = item.tx.for_view(mount.namespace.components.identity.oidc)
            store.PROVIDERS.put(tx, store.DEFAULT, None, OIDCProvider())
            item.report_change("the provider is omitted, so it allows no client")


def _convert_table[T: OIDCRecord](
    mount: SourceMount, prefix: str, table: Records[T], read: Callable[[SourceMount, Item, JSONFields], T]
) -> None:
    for record in mount.scan(prefix):
        with mount.item(f"oidc/{table.prefix}{record.name}", f"oidc_{table.prefix[:-1]}s") as item:
            converted = read(mount, item, item.read_json(record))
            with omit_on_error("a key, scope or assignment that it uses is missing or omitted"):
                table.put(item.tx.for_view(mount.namespace.components.identity.oidc), record.name, None, converted)


def _read_key(mount: SourceMount, item: Item, fields: JSONFields) -> NamedKey:
    settings: dict[str, Any] = {
        "algorithm": fields.text("signing_algorithm"),
        "allowed_client_ids": fields.texts("allowed_client_ids"),
        "rotation_period": int(fields.seconds("rotation_period")),
        "verification_ttl": int(fields.seconds("verification_ttl")),
    }
    if settings["algorithm"] not in jws.ALGORITHMS:
        raise Corrections(mount, item).build_omission("algorithm", "is not supported", "RS256")
    if settings["rotation_period"] < ROTATION_SECONDS_MIN:
        settings["rotation_period"] = int(ROTATION_SECONDS_MIN)
        item.report_change(f"its rotation_period is raised to {settings['rotation_period']} seconds")
    is_default = item.path == f"oidc/key/{store.DEFAULT}" and tuple(settings.values()) == (
        "RS256",
        (WILDCARD,),
        DAY_SECONDS,
        DAY_SECONDS,
    )
    has_roles_or_clients = any(
        mount.store.has_records(mount.prefix + prefix) for prefix in (_ROLES_PREFIX, _CLIENTS_PREFIX)
    )
    if is_default and not has_roles_or_clients and not fields.has("signing_key"):
        raise Obsolete  # like OpenBao, this server generates the default key on first use
    signing_key = _read_key_pair(fields.raw("signing_key"), settings["algorithm"])
    next_key = _read_key_pair(fields.raw("next_signing_key"), settings["algorithm"])
    now = int(mount.conversion.now)
    retired_keys = []
    for entry in fields.objects("key_ring"):
        key_id = entry.text("key_id")
        expiry = int(entry.time("expire_at")) or now + settings["verification_ttl"]
        record = mount.get(_PUBLIC_KEYS_PREFIX + key_id)
        if record is not None and expiry > now and key_id not in {signing_key.public["kid"], next_key.public["kid"]}:
            retired_keys.append(
                SigningKey(public=jws.import_key(decode_json(item.read(record))).public, expires_at=expiry)
            )
    rotated_at = (int(fields.time("next_rotation")) or now) - settings["rotation_period"]
    return NamedKey(
        signing_key=signing_key, next_key=next_key, retired=tuple(retired_keys), rotated_at=rotated_at, **settings
    )


def _read_key_pair(jwk: dict[str, str] | None, algorithm: str) -> SigningKey:
    """Import a key pair, or generate one if it is missing or has another algorithm.

    Before Vault 1.9, a named key had no `next_signing_key`, and changing its algorithm did not replace its key pair.
    """
    if jwk is None or jwk["alg"] != algorithm:
        return jws.generate_key_pair(algorithm)
    if "d" not in jwk:
        raise Omitted("it has no private key")
    return jws.import_key(jwk)


def _read_token_ttl(mount: SourceMount, item: Item, fields: JSONFields, name: str) -> int:
    """Read the TTL of signed tokens. Vault limits it to the key's verification TTL when it signs."""
    ttl = int(fields.seconds(name))
    key = store.KEYS.get(mount.namespace.components.identity.oidc, fields.text("key"))
    if key is None or ttl <= key.verification_ttl:
        return ttl
    item.report_change("its TTL is lowered to the verification_ttl of its key")
    return key.verification_ttl


def _read_template(mount: SourceMount, item: Item, fields: JSONFields) -> str:
    text = fields.text("template")
    with Corrections(mount, item).omit_on_error("template"):
        validate_template(text)
    return text


def _read_role(mount: SourceMount, item: Item, fields: JSONFields) -> Role:
    return Role(
        key=fields.text("key"),
        client_id=fields.text("client_id"),
        template=_read_template(mount, item, fields),
        ttl=_read_token_ttl(mount, item, fields, "token_ttl"),
    )


def _read_scope(mount: SourceMount, item: Item, fields: JSONFields) -> Scope:
    return Scope(template=_read_template(mount, item, fields), description=fields.text("description"))


def _read_assignment(_mount: SourceMount, _item: Item, fields: JSONFields) -> Assignment:
    return Assignment(
        entity_ids=_drop_wildcard(fields.texts("entity_ids")), group_ids=_drop_wildcard(fields.texts("group_ids"))
    )


def _drop_wildcard(ids: Iterable[str]) -> tuple[str, ...]:
    """Remove `*` from an assignment's IDs. In Vault it matches no entity, but in this server it would match all."""
    return tuple(identity_id for identity_id in ids if identity_id != WILDCARD)


def _read_client(mount: SourceMount, item: Item, fields: JSONFields) -> OIDCClient:
    fields.ignore("name", "namespace_id")
    if fields.has("authorization_code") and not fields.boolean("authorization_code"):
        raise Omitted("it disables the authorization code flow, which is the only supported flow")
    if fields.boolean("client_credentials"):
        item.report_change("the client credentials flow is not supported")
    return OIDCClient(
        client_id=fields.text("client_id"),
        client_secret=fields.text("client_secret"),
        client_type=fields.choice("type", CLIENT_TYPES),
        key=fields.text("key"),
        redirect_uris=fields.texts("redirect_uris"),
        assignments=fields.texts("assignments"),
        id_token_ttl=_read_token_ttl(mount, item, fields, "id_token_ttl"),
        access_token_ttl=int(fields.seconds("access_token_ttl")),
    )


def _read_provider(_mount: SourceMount, _item: Item, fields: JSONFields) -> OIDCProvider:
    return OIDCProvider(
        issuer=fields.text("issuer"),
        allowed_client_ids=fields.texts("allowed_client_ids"),
        scopes_supported=fields.texts("scopes_supported"),
    )


CONVERTER: Final = MountConverter(convert)
