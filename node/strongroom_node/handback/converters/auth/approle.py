"""The AppRole auth method. `takeover/converters/auth/approle.py` describes the target's keys."""

import hashlib
import hmac
from typing import Any, Final

from strongroom_node.auth.approle import role_id_index
from strongroom_node.auth.approle.engine import DELETED_ROLES, ROLES, Role
from strongroom_node.auth.approle.secret_id_store import ACCESSOR_PREFIX, EXPIRY_INDEX, SECRET_ID_PREFIX, SecretID
from strongroom_node.differences import logins
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.auth.token_fields import encode_token_params
from strongroom_node.handback.converters.identity.names import lowercase_as_go, open_identity_store
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.parsing.cidr import is_within
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_storage.crypto.entropy import random_uuid

_ROLE: Final = Layout(
    Role,
    copied="role_id bind_secret_id secret_id_bound_cidrs secret_id_num_uses",
    durations="secret_id_ttl",
    custom="secret_id_prefix hash_key uses_hmac local_secret_ids token",
)
_SECRET_ID: Final = Layout(
    SecretID,
    copied="accessor=secret_id_accessor uses_left=secret_id_num_uses metadata bound_cidrs=cidr_list",
    durations="ttl=secret_id_ttl",
    times="created=creation_time updated=last_updated_time expires=expiration_time",
    custom="token_bound_cidrs",
    ignored="is_generated",
)


def convert(mount: HandbackMount) -> None:
    """Convert each role, and then its secret IDs if the role returns."""
    salt = random_uuid()
    mount.put("salt", salt.encode())
    lowercase_role_ids: set[str] = set()
    for record in mount.scan(ROLES.prefix):
        role = _ROLE.decode(record.peek())
        with mount.item(f"role/{record.name}", "roles") as item:
            item.decode(record, _ROLE)
            _require_own_entity(mount, role.role_id, lowercase_role_ids)
            item.put(f"role/{record.name}", _encode_role(mount, item, role))
            item.put(f"role_id/{_hash_with_salt(salt, role.role_id)}", {"name": record.name})
            lowercase_role_ids.add(lowercase_as_go(role.role_id))
        if item.is_converted:
            _convert_secret_ids(mount, record.name, role, salt)
        else:
            mount.omit(item.path, item.omission, f"{SECRET_ID_PREFIX}{role.secret_id_prefix}/")
    # The remaining secret IDs belong to deleted roles. The other records are indexes.
    mount.discard(
        SECRET_ID_PREFIX,
        ACCESSOR_PREFIX,
        EXPIRY_INDEX,
        role_id_index.PREFIX,
        role_id_index.LEGACY_PREFIX,
        DELETED_ROLES,
    )


def _require_own_entity(mount: HandbackMount, role_id: str, lowercase_role_ids: set[str]) -> None:
    """Raise Omitted if the target, which ignores the case of an alias, would give a role another role's entity."""
    entity = open_identity_store(mount.namespace).get_entity_by_alias(mount.entry.accessor, role_id)
    alias = None if entity is None else entity.get_alias(mount.entry.accessor)
    if alias is None:
        is_shared = lowercase_as_go(role_id) in lowercase_role_ids
    else:
        is_shared = not alias.is_carried and (alias.exact_case_name or alias.name) != role_id
    if is_shared:
        raise Omitted("its role_id differs only in case from another role ID or alias, whose entity it would get")


def _has_target_hash(role: Role) -> bool:
    """Return whether the target can compute the role's hashes. It stores the key as a JSON string."""
    return role.uses_hmac and role.hash_key.isascii()


def _encode_role(mount: HandbackMount, item: HandbackItem, role: Role) -> dict[str, Any]:
    if role.token.bound_cidrs:
        mount.handback.report_difference(logins.APPROLE_TOKEN_CIDRS, item)
    fields = _ROLE.encode(role) | encode_token_params(mount, item, role.token)
    return fields | {
        "hmac_key": role.hash_key.decode() if _has_target_hash(role) else random_uuid(),
        "lower_case_role_name": True,
        "secret_id_prefix": "secret_id_local/" if role.local_secret_ids else "secret_id/",
    }


def _convert_secret_ids(mount: HandbackMount, name: str, role: Role, salt: str) -> None:
    suffix = "_local" if role.local_secret_ids else ""
    name_digest = hmac.digest(role.hash_key, name.encode(), "sha256").hex()
    for record in mount.scan(f"{SECRET_ID_PREFIX}{role.secret_id_prefix}/"):
        with mount.item(f"role/{name}/secret-id", "secret_ids") as item:
            secret = item.decode(record, _SECRET_ID)
            if not secret.is_unexpired(mount.handback.now):
                raise Obsolete
            if not _has_target_hash(role):
                raise Omitted(f"{mount.handback.product} lacks the hash function of this older role: issue new ones")
            if secret.metadata:
                mount.report_change(f"role/{name}", "a login copies its secret ID's metadata to the entity alias")
            item.path = f"role/{name}/secret-id-accessor/{secret.accessor}"
            item.put(f"secret_id{suffix}/{name_digest}/{record.name}", _encode_secret_id(item, secret, role))
            item.put(f"accessor{suffix}/{_hash_with_salt(salt, secret.accessor)}", {"secret_id_hmac": record.name})


def _encode_secret_id(item: HandbackItem, secret: SecretID, role: Role) -> dict[str, Any]:
    # The target prefers a secret ID's token CIDRs to those of its role, which may have been narrowed since.
    token_cidrs = tuple(cidr for cidr in secret.token_bound_cidrs if is_within(cidr, role.token.bound_cidrs))
    if secret.token_bound_cidrs and not token_cidrs:
        raise Omitted("none of its token_bound_cidrs is within those of its role")
    if token_cidrs != secret.token_bound_cidrs:
        item.report_change("it loses the token_bound_cidrs that are not within those of its role")
    if not all(is_within(cidr, role.secret_id_bound_cidrs) for cidr in secret.bound_cidrs):
        item.report_change("its logins fail, because its cidr_list is not within its role's secret_id_bound_cidrs")
    return _SECRET_ID.encode(secret) | {"token_cidr_list": token_cidrs}


def _hash_with_salt(salt: str, text: str) -> str:
    return hashlib.sha256((salt + text).encode()).hexdigest()


CONVERTER: Final = HandbackConverter(convert)
