"""The AppRole auth method.

Vault stores a secret ID under `<HMAC of the role's name>/<HMAC of the secret ID>`. Both HMACs use the role's
`hmac_key`. Vault does not store the secret ID itself, so the converted role must keep that key and hash function.
"""

import hashlib
import hmac
from typing import Any, Final

from strongroom_node.auth.approle.engine import ROLE_ID_CHARACTERS_MAX, ROLES, Role
from strongroom_node.auth.approle.roles import generate_secret_id_prefix
from strongroom_node.auth.approle.secret_id_store import SecretID, put_secret_id
from strongroom_node.auth.approle.secret_ids import METADATA_CHARACTERS_MAX
from strongroom_node.differences import logins
from strongroom_node.differences.alias_templates import find_metadata_accessors
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.parsing.cidr import is_within, parse_cidr_blocks
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount, SourceNamespace
from strongroom_node.takeover.converters.auth.token_fields import read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.errors import Obsolete, Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome

_SHARED_PREFIX: Final = "secret_id/"
_LOCAL_PREFIX: Final = "secret_id_local/"
_ACCESSOR_PREFIXES: Final = {_SHARED_PREFIX: "accessor/", _LOCAL_PREFIX: "accessor_local/"}


def convert(mount: SourceMount) -> None:
    """Convert each role, and then its secret IDs if the role was converted."""
    mixed_case_names = _read_mixed_case_names(mount)
    salt = b"" if (salt_record := mount.get("salt")) is None else salt_record.peek()
    has_unreadable_roles = False
    for record in mount.scan("role/"):
        prefixes: list[str] = []
        with mount.item(f"role/{record.name}", "roles") as item:
            fields = item.read_json(record)
            name = (
                record.name
                if fields.boolean("lower_case_role_name")
                else mixed_case_names.get(record.name, record.name)
            )
            digest = hmac.digest(fields.text("hmac_key").encode(), name.encode(), "sha256").hex()
            prefixes = [f"{prefix}{digest}/" for prefix in _ACCESSOR_PREFIXES]
            corrections = Corrections(mount, item)
            role = _read_role(fields, corrections)
            with omit_on_error("its name is invalid"):
                validate_name(record.name)
            with corrections.omit_on_error("role_id", "belongs to another role too"):
                ROLES.put(item.tx, record.name, None, role)
        if item.is_converted:
            _convert_secret_ids(mount, record.name, role, digest, salt)
        elif prefixes:
            mount.omit(item.path, "its role is omitted", *prefixes)
        else:
            has_unreadable_roles = True
    if has_unreadable_roles:
        mount.omit("role/", "these secret IDs may belong to a role that is unreadable", *_ACCESSOR_PREFIXES)
    # The remaining secret IDs belong to deleted roles. The other records are indexes and the salt.
    mount.discard(*_ACCESSOR_PREFIXES, *_ACCESSOR_PREFIXES.values(), "role_id/", "salt")


def check_policy_templates(namespace: SourceNamespace) -> None:
    """Report the policies that read an AppRole alias's metadata, even if no secret ID has any at present."""
    accessors = {mount.entry.accessor for mount in namespace.mounts.values() if mount.entry.type == "approle"}
    for record in namespace.scan("sys/policy/", include_processed=True) if accessors else ():
        if record.outcome is Outcome.CONVERTED and accessors & find_metadata_accessors(record.peek()):
            namespace.report_change(f"sys/policies/acl/{record.name}", logins.SECRET_ID_METADATA.takeover.reason)


def _read_mixed_case_names(mount: SourceMount) -> dict[str, str]:
    """Return the mixed-case role names, keyed by their lowercase form. Vault before 0.9 hashed a name as typed."""
    names = {}
    for record in mount.scan("role_id/"):
        with mount.item(f"role_id/{record.name}") as item:
            name = item.read_json(record).text("name")
            if name != name.lower():
                names[name.lower()] = name
            raise Obsolete  # the index entry itself is not converted
    return names


def _read_role(fields: JSONFields, corrections: Corrections) -> Role:
    prefix = fields.text("secret_id_prefix") or _SHARED_PREFIX
    hash_key = fields.text("hmac_key").encode()
    if prefix not in _ACCESSOR_PREFIXES or not hash_key:
        raise Omitted("its secret IDs use an unknown storage format")
    legacy_cidrs = tuple(filter(None, fields.text("bound_cidr_list").split(",")))
    cidrs = fields.texts("secret_id_bound_cidrs")
    cidrs = fields.texts("bound_cidr_list_list") or legacy_cidrs or cidrs  # as in Vault, the legacy fields win
    with corrections.omit_on_error("secret_id_bound_cidrs"):
        cidrs = parse_cidr_blocks(cidrs)
    role = Role(
        role_id=fields.text("role_id"),
        secret_id_prefix=generate_secret_id_prefix(),
        hash_key=hash_key,
        uses_hmac=True,
        bind_secret_id=fields.boolean("bind_secret_id"),
        local_secret_ids=prefix == _LOCAL_PREFIX,
        secret_id_bound_cidrs=cidrs,
        secret_id_num_uses=fields.integer("secret_id_num_uses"),
        secret_id_ttl=fields.seconds("secret_id_ttl"),
        token=read_token_params(corrections, fields, "period", "policies"),
    )
    if not 0 < len(role.role_id) <= ROLE_ID_CHARACTERS_MAX:
        raise corrections.build_omission("role_id", f"must have 1 to {ROLE_ID_CHARACTERS_MAX} characters")
    if role.secret_id_num_uses < 0:
        raise corrections.build_omission("secret_id_num_uses", "is negative")
    if not (role.bind_secret_id or cidrs or role.token.bound_cidrs):
        raise corrections.build_omission("bind_secret_id", "is false, and it has no other constraint", "true")
    if role.token.bound_cidrs:
        corrections.report_difference(logins.APPROLE_TOKEN_CIDRS)
    return role


def _convert_secret_ids(mount: SourceMount, name: str, role: Role, name_digest: str, salt: bytes) -> None:
    prefix = _LOCAL_PREFIX if role.local_secret_ids else _SHARED_PREFIX
    for record in mount.scan(f"{prefix}{name_digest}/"):
        with mount.item(f"role/{name}/secret-id", "secret_ids") as item:
            fields = item.read_json(record)
            accessor = fields.text("secret_id_accessor")
            # A secret ID without an accessor entry was partly destroyed, and Vault rejects it.
            if mount.get(_ACCESSOR_PREFIXES[prefix] + hashlib.sha256(salt + accessor.encode()).hexdigest()) is None:
                raise Obsolete
            if 0 < fields.time("expiration_time") <= mount.conversion.now:
                raise Obsolete
            item.path = f"role/{name}/secret-id-accessor/{accessor}"
            secret = _read_secret_id(fields, validate_name(accessor))
            if not all(is_within(cidr, role.token.bound_cidrs) for cidr in secret.token_bound_cidrs):
                item.report_change("its token_bound_cidrs apply only where they are within those of its role")
            if secret.metadata:
                mount.report_change(f"role/{name}", logins.SECRET_ID_METADATA.takeover.reason)
            put_secret_id(item.tx, f"{role.secret_id_prefix}/{bytes.fromhex(record.name).hex()}", secret)
            item.report_write_time(secret.updated)


def _read_secret_id(fields: JSONFields, accessor: str) -> SecretID:
    metadata = fields.text_map("metadata")
    if sum(len(name) + len(value) for name, value in metadata.items()) > METADATA_CHARACTERS_MAX:
        raise Omitted(f"its metadata has more than {METADATA_CHARACTERS_MAX} characters")
    # If both the current and the legacy field are set, Vault applies the lower count.
    counts = [count for count in (fields.integer("secret_id_num_uses"), fields.integer("SecretIDNumUses")) if count]
    if min(counts, default=0) < 0:
        raise Omitted("its number of uses is negative")
    return SecretID(
        accessor=accessor,
        created=fields.time("creation_time"),
        updated=fields.time("last_updated_time"),
        ttl=fields.seconds("secret_id_ttl"),
        expires=fields.time("expiration_time"),
        uses_left=min(counts, default=0),
        metadata=metadata,
        bound_cidrs=parse_cidr_blocks(fields.texts("cidr_list")),
        token_bound_cidrs=parse_cidr_blocks(fields.texts("token_cidr_list")),
    )


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return no data: a renewal finds the role through the role name in the token's metadata."""
    login.internal.ignore("role_name")
    return {}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
