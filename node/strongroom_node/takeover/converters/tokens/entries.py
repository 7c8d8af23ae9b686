"""Convert the record and the lease of a service token into one `TokenEntry`."""

import posixpath
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sdk.parsing.cidr import parse_cidrs
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.takeover.context import SourceLogin, SourceMount, SourceNamespace
from strongroom_node.takeover.converters.auth.token_fields import is_ip_cidr
from strongroom_node.takeover.converters.core.mounts import TOKEN_TYPES
from strongroom_node.takeover.errors import Obsolete, Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.tokens import ids
from strongroom_node.tokens.policies import RESPONSE_WRAPPING_POLICY, ROOT_POLICY, deduplicate_names

LEASE_PREFIX: Final = "sys/expire/id/"

_REDUNDANT_LEASE_FIELDS: Final = ("client_token", "data", "lease_id", "login_role", "path", "token_type", "version")
_REDUNDANT_AUTH_FIELDS: Final = (
    "accessor",
    "bound_cidrs",
    "client_token",
    "creation_path",
    "display_name",
    "entity_created",
    "entity_id",
    "group_aliases",
    "http_request_priority",
    "identity_policies",
    "metadata",
    "num_uses",
    "orphan",
    "period",
    "policies",
    "policy_results",
    "token_policies",
    "token_type",
)
"""Ignored fields of the login response in a lease. Authorization uses the token's record and its entity instead."""


def read_live_token(
    namespace: SourceNamespace, item: Item, fields: JSONFields, salted_id: str
) -> tuple[TokenEntry, JSONFields]:
    """Return the token's entry, with `key` and `parent` still unset, and the `auth` object of its lease.

    `salted_id` is the token's salted ID in the source. The lease record becomes part of `item`, so it is converted or
    omitted together with the token. Raises Obsolete for an expired or revoked token.
    """
    entry = _read_record(fields)
    lease_id = posixpath.normpath(f"{entry.path}/{salted_id}").lstrip("/") + namespace.namespace.suffix
    record = namespace.get(LEASE_PREFIX + lease_id)
    lease = JSONFields(None) if record is None else item.read_json(record)
    lease.ignore(*_REDUNDANT_LEASE_FIELDS)
    auth = lease.object("auth")
    auth.ignore(*_REDUNDANT_AUTH_FIELDS)
    expire_time = lease.time("expire_time")
    is_permanent = entry.policies == (ROOT_POLICY,) and not entry.creation_ttl and not expire_time
    is_expired = not is_permanent and expire_time <= namespace.conversion.now
    if is_expired or entry.num_uses < 0 or lease.text("revokeErr"):
        raise Obsolete
    last_renewal = lease.time("last_renewal_time")
    item.report_write_time(max(lease.time("issue_time"), last_renewal, entry.creation_time))
    lease_explicit_max_ttl = auth.seconds("explicit_max_ttl")
    entry = replace(
        entry,
        lease_id="" if record is None else lease_id,
        expire_time=expire_time,
        due=expire_time,
        last_renewal=last_renewal,
        ttl=auth.seconds("lease") or entry.creation_ttl,
        max_ttl=auth.seconds("max_ttl"),
        # With a token role, the lease's value includes the role's limit. Skip it: each renewal reads the role again.
        explicit_max_ttl=entry.explicit_max_ttl or (0.0 if entry.role else lease_explicit_max_ttl),
        renewable=auth.boolean("renewable"),
        no_default_policy=auth.boolean("no_default_policy"),
    )
    return entry, auth


def _read_record(fields: JSONFields) -> TokenEntry:
    """Read the token's fields that need no check for unsupported values.

    Early versions of Vault stored these fields under their Go struct field names, such as `NumUses`.
    """
    fields.ignore("external_id")
    uses = [count for count in (fields.integer("num_uses"), fields.integer("NumUses")) if count]
    return TokenEntry(
        key="",
        accessor=fields.text("accessor", "Accessor"),
        policies=deduplicate_names(fields.texts("policies", "Policies")),
        path=fields.text("path", "Path").rstrip("/"),
        meta=fields.text_map("meta", "Meta"),
        display_name=fields.text("display_name", "DisplayName"),
        num_uses=min(uses, default=0),
        creation_time=fields.integer("creation_time", "CreationTime"),
        creation_ttl=fields.seconds("ttl", "TTL"),
        explicit_max_ttl=fields.seconds("explicit_max_ttl", "ExplicitMaxTTL"),
        period=fields.seconds("period"),
        entity_id=fields.text("entity_id"),
        role=fields.text("role", "Role"),
        is_carried=True,
    )


def find_auth_mount(namespace: SourceNamespace, entry: TokenEntry) -> SourceMount:
    """Return the auth method that issued a token. A wrapping token has the path of the request that it wraps."""
    mount = None if entry.policies == (RESPONSE_WRAPPING_POLICY,) else namespace.find_mount(entry.path + "/")
    return mount if mount is not None and mount.entry.is_auth else namespace.mounts["auth/token/"]


def require_supported(namespace: SourceNamespace, entry: TokenEntry, fields: JSONFields, auth: JSONFields) -> None:
    """Raise Omitted for a token that would have more access after the takeover than it had in the source."""
    if fields.choice("type", TOKEN_TYPES) not in {"default", "service"}:
        raise Omitted("it is not a service token")
    if (fields.text("namespace_id") or ROOT_ID) != namespace.namespace.id:
        raise Omitted("it is stored outside its namespace")
    if ROOT_POLICY in entry.policies and (len(entry.policies) > 1 or not namespace.namespace.is_root):
        raise Omitted("it has the root policy in a namespace, or together with other policies")
    if fields.text("inline_policy"):
        raise Omitted("it has an inline policy")
    for namespace_id in auth.raw("external_namespace_policies") or ():
        other = namespace.conversion.namespaces.get(namespace_id)
        if other is not None and not other.path.startswith(namespace.path):
            raise Omitted("it has policies from a namespace that is not a descendant of its own")


def complete_entry(
    mount: SourceMount, item: Item, entry: TokenEntry, fields: JSONFields, auth: JSONFields, token: str
) -> TokenEntry:
    """Add the fields that depend on the target cluster, and the data that the auth method needs to renew the token."""
    namespace = mount.namespace.namespace
    components = mount.namespace.components
    stored_cidrs = fields.texts("bound_cidrs")
    with omit_on_error("it is bound to something other than IP addresses"):
        bound_cidrs = parse_cidrs(tuple(filter(is_ip_cidr, stored_cidrs)) or stored_cidrs)
    entity_id = entry.entity_id
    if entity_id and not entity_id.endswith(namespace.suffix) and components.identity.get_entity(entity_id) is None:
        entity_id += namespace.suffix  # OpenBao does this too, for tokens from its first release with namespaces
    return replace(
        entry,
        key=components.tokens.compute_key(token),
        accessor=entry.accessor or ids.generate_accessor() + namespace.suffix,
        namespace=namespace.token_namespace_id,
        entity_id=entity_id,
        bound_cidrs=bound_cidrs,
        internal=_convert_login(mount, item, entry, auth),
        has_signed_form=token.startswith(ids.SERVICE_PREFIX),
    )


def _convert_login(mount: SourceMount, item: Item, entry: TokenEntry, auth: JSONFields) -> dict[str, Any]:
    login = SourceLogin(
        path=entry.path,
        internal=auth.object("internal_data"),
        metadata=entry.meta,
        alias_name=JSONFields(auth.raw("alias")).text("name"),
    )
    return mount.converter.convert_login(mount, item, login)
