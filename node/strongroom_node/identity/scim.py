"""The records of SCIM clients, and which entities and groups each client manages. See docs/design/access.md#scim.

Keys under `identity/scim/`, where `<kind>` is `user` or `group`:

client/<name>                               `SCIMClient`
principal/<entity>                          name of the client that the entity acts for
resource/<kind>/<client ID>/<id>            `SCIMResource`
owner/<kind>/<id>                           name of the client that manages the entity or group
external-id/<kind>/<client ID>/<hash>/<id>  the resources that have an `externalId`
deactivated/<entity>                        ID of the client that disabled the entity, and the offboarding's generation
required/<accessor>                         IDs of the clients that reject the unprovisioned logins on a mount

The `external-id` index also has the `displayName` of each linked group.
"""

from hashlib import sha256
from typing import Any, Final, Literal
from unicodedata import normalize

import msgspec

from strongroom_node.identity import keys, offboarding
from strongroom_node.identity.groups import RecordReader
from strongroom_node.identity.records import Alias, Entity, Group, encode
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

Kind = Literal["user", "group"]

PREFIX: Final = "scim/"
CLIENT: Final = "scim/client/"
_PRINCIPAL: Final = "scim/principal/"
DEACTIVATED: Final = "scim/deactivated/"
_REQUIRED: Final = "scim/required/"

_LOGIN_CLIENTS_MAX: Final = 1000
"""Clients that a first login searches, in one transaction. A namespace has one for each identity provider."""
MAX_SILENCE_SECONDS_DEFAULT: Final = 30 * 86400
"""Providers send only changes, and a small company has none for weeks."""


class SCIMClient(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An identity provider that provisions users and groups with the tokens of the entity `principal`."""

    id: str
    name: str
    principal: str
    alias_mount_accessor: str = ""
    deletion: Literal["", "delete", "unlink"] = ""
    """What happens to the resources of a client that is being deleted."""
    alias_attribute: str = "userName"
    rejects_unprovisioned_logins: bool = False
    max_silence_seconds: int = MAX_SILENCE_SECONDS_DEFAULT

    def select_alias_name(self, user_name: str, attributes: dict[str, Any]) -> str:
        """Return the name under which a user logs in, or "" if the user lacks the attribute."""
        return user_name if self.alias_attribute == "userName" else str(attributes.get("externalId", ""))


class SCIMResource(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The attributes of a user or group that its entity or group does not hold."""

    attributes: dict[str, Any]
    updated: int
    is_unconfirmed: bool = False
    """Whether an administrator has linked the object, and the provider has not written it since."""
    display_name: str = ""
    """The provider's name for a linked group. The group keeps its own, to which policies may refer."""
    former_names: tuple[str, ...] = ()
    """A renamed group's earlier names in the groups claim, which a role may still bind."""


_decode_client: Final = msgspec.msgpack.Decoder(SCIMClient).decode
_decode_resource: Final = msgspec.msgpack.Decoder(SCIMResource).decode


def get_client(source: RecordReader, name: str) -> SCIMClient | None:
    """Return the client with this name, or None."""
    return get_client_by_key(source, keys.encode_name(name))


def get_client_by_key(source: RecordReader, key: str) -> SCIMClient | None:
    """Return the client with this key below `CLIENT`, or None."""
    return source.get_cached(CLIENT + key, _decode_client)


def get_client_by_principal(source: RecordReader, entity_id: str) -> SCIMClient | None:
    """Return the client that an entity acts for, or None."""
    return _follow_client_name(source, _PRINCIPAL, entity_id)


def get_owner(source: RecordReader, kind: Kind, resource_id: str) -> SCIMClient | None:
    """Return the client that manages an entity or group, or None."""
    return _follow_client_name(source, _build_owner_prefix(kind), resource_id)


def _follow_client_name(source: RecordReader, prefix: str, record_id: str) -> SCIMClient | None:
    name = source.get(prefix + record_id) if keys.is_id(record_id) else None
    return None if name is None else get_client(source, name.decode())


def put_client(tx: Transaction, before: SCIMClient | None, after: SCIMClient) -> None:
    """Write a client and the index of its principal."""
    if before is not None:
        tx.delete(_PRINCIPAL + before.principal)
    tx.put(_PRINCIPAL + after.principal, after.name.encode())
    tx.put(CLIENT + keys.encode_name(after.name), encode(after))
    _set_requirement(tx, after, is_required=after.rejects_unprovisioned_logins and not after.deletion)


def delete_client(tx: Transaction, client: SCIMClient) -> None:
    """Delete a client that has no resources."""
    tx.delete(_PRINCIPAL + client.principal)
    tx.delete(CLIENT + keys.encode_name(client.name))
    _set_requirement(tx, client, is_required=False)


def _set_requirement(tx: Transaction, client: SCIMClient, *, is_required: bool) -> None:
    if not client.alias_mount_accessor:
        return
    key = _REQUIRED + client.alias_mount_accessor
    stored_ids = set((tx.get(key) or b"").decode().split())
    if client_ids := stored_ids | {client.id} if is_required else stored_ids - {client.id}:
        tx.put(key, " ".join(sorted(client_ids)).encode())
    elif stored_ids:
        tx.delete(key)


def is_provisioning_required(source: RecordReader, accessor: str) -> bool:
    """Return whether a client rejects the unprovisioned logins on a mount."""
    return source.get_cached(_REQUIRED + accessor, bytes) is not None


def is_provisioned(source: RecordReader, entity_id: str) -> bool:
    """Return whether an entity is the user or the principal of any client."""
    return (get_owner(source, "user", entity_id) or get_client_by_principal(source, entity_id)) is not None


def is_unconfirmed(source: RecordReader, client: SCIMClient, kind: Kind, resource_id: str) -> bool:
    """Return whether an administrator has linked an object to this client, which has not written it since."""
    resource = get_resource(source, client, kind, resource_id)
    return resource is not None and resource.is_unconfirmed


def awaits_first_login(source: RecordReader, alias: Alias) -> bool:
    """Return whether a client manages an alias whose letter case no login has determined yet."""
    owner = None if alias.exact_case_name else get_owner(source, "user", alias.owner)
    return owner is not None and owner.alias_mount_accessor == alias.mount_accessor


def build_resource_prefix(client: SCIMClient, kind: Kind) -> str:
    """Return the prefix that lists the IDs of a client's users or groups."""
    return f"scim/resource/{kind}/{client.id}/"


def build_external_id_prefix(client: SCIMClient, kind: Kind, external_id: str) -> str:
    """Return the prefix that lists the IDs of a client's users or groups with this `externalId`."""
    digest = sha256(normalize("NFC", external_id).encode("utf-8", "surrogatepass")).hexdigest()
    return f"scim/external-id/{kind}/{client.id}/{digest}/"


def list_users_by_external_login(tx: Transaction, accessor: str, name: str) -> list[str]:
    """Return the IDs of the users that log in to a mount under this `externalId`."""
    clients = (tx.get_cached(CLIENT + key, _decode_client) for key in tx.list_page(CLIENT, limit=_LOGIN_CLIENTS_MAX))
    return [
        user_id
        for client in clients
        if client is not None and client.alias_mount_accessor == accessor and client.alias_attribute == "externalId"
        for user_id in tx.list_page(build_external_id_prefix(client, "user", name), limit=1)
    ]


def build_display_name_prefix(client: SCIMClient, display_name: str) -> str:
    """Return the prefix that lists the ID of the client's linked group with this `displayName`."""
    return build_external_id_prefix(client, "group", f"\0{keys.lowercase_name(display_name)}")


def _list_index_prefixes(client: SCIMClient, kind: Kind, resource: SCIMResource) -> list[str]:
    prefixes = [build_display_name_prefix(client, resource.display_name)] if resource.display_name else []
    if external_id := resource.attributes.get("externalId"):
        prefixes.append(build_external_id_prefix(client, kind, external_id))
    return prefixes


def _build_owner_prefix(kind: Kind) -> str:
    return f"scim/owner/{kind}/"


def get_resource(source: RecordReader, client: SCIMClient, kind: Kind, resource_id: str) -> SCIMResource | None:
    """Return a resource if this client manages it, and otherwise None."""
    packed = source.get(build_resource_prefix(client, kind) + resource_id) if keys.is_id(resource_id) else None
    return None if packed is None else _decode_resource(packed)


def put_resource(tx: Transaction, client: SCIMClient, kind: Kind, resource_id: str, resource: SCIMResource) -> None:
    """Write a resource and its indexes, so that the client manages the entity or group with this ID."""
    delete_resource(tx, client, kind, resource_id)
    tx.put(build_resource_prefix(client, kind) + resource_id, encode(resource))
    tx.put(_build_owner_prefix(kind) + resource_id, client.name.encode())
    for prefix in _list_index_prefixes(client, kind, resource):
        tx.put(prefix + resource_id, keys.PRESENT)


def delete_resource(tx: Transaction, client: SCIMClient, kind: Kind, resource_id: str) -> None:
    """End a client's management of an entity or group, which itself remains."""
    resource = get_resource(tx, client, kind, resource_id)
    if resource is None:
        return
    tx.delete(build_resource_prefix(client, kind) + resource_id)
    tx.delete(_build_owner_prefix(kind) + resource_id)
    for prefix in _list_index_prefixes(client, kind, resource):
        tx.delete(prefix + resource_id)


def record_deactivation(tx: Transaction, client: SCIMClient, entity_id: str) -> None:
    """Record that a client has just offboarded an entity that was enabled."""
    tx.put(DEACTIVATED + entity_id, _describe_deactivation(tx, client, entity_id))


def is_deactivated_by(tx: StorageView | Transaction, client: SCIMClient, entity_id: str) -> bool:
    """Return whether this client disabled an entity, and may undo that because no later offboarding followed."""
    marker = tx.get(DEACTIVATED + entity_id) if keys.is_id(entity_id) else None
    return marker == _describe_deactivation(tx, client, entity_id)


def _describe_deactivation(tx: StorageView | Transaction, client: SCIMClient, entity_id: str) -> bytes:
    latest = offboarding.get(tx, entity_id)
    return f"{client.id}/{0 if latest is None else latest.generation}".encode()


def clear_deactivation(tx: Transaction, entity_id: str) -> None:
    """Record that no client may enable an entity again, or reuse its name."""
    if tx.get(DEACTIVATED + entity_id) is not None:
        tx.delete(DEACTIVATED + entity_id)


def describe_owner(source: RecordReader, kind: Kind, resource_id: str) -> dict[str, str]:
    """Return the field `scim_client_id` of a managed entity or group, and no field for any other."""
    owner = get_owner(source, kind, resource_id)
    return {} if owner is None else {"scim_client_id": owner.id}


def check_entity_change(tx: Transaction, before: Entity | None, after: Entity | None) -> None:
    """Raise BadRequest if an administrator's change affects what a client manages. `after` is None for a deletion.

    An administrator may always disable an entity. Once an entity is enabled or deleted, its deactivation is cleared.
    """
    if before is None:
        return
    owner = get_owner(tx, "user", before.id)
    if owner is None:
        if after is None or not after.disabled:
            clear_deactivation(tx, before.id)
        return
    if after is None:
        raise _build_managed_error(owner, "delete or merge the entity")
    if after.name != before.name:
        raise _build_managed_error(owner, "rename the entity")
    if _identify_alias(after, owner) != _identify_alias(before, owner):
        raise _build_managed_error(owner, "change the entity's alias on its auth method")
    if not after.disabled and is_deactivated_by(tx, owner, before.id):
        raise _build_managed_error(owner, "enable the entity, because it deactivated the user")


def _identify_alias(entity: Entity, client: SCIMClient) -> tuple[str, str] | None:
    alias = entity.get_alias(client.alias_mount_accessor)
    return None if alias is None else (alias.id, keys.lowercase_name(alias.name))


def check_group_change(
    tx: Transaction, before: Group | None, after: Group | None, *, changes_members: bool = False
) -> None:
    """Raise BadRequest if an administrator's change affects what a client manages. `after` is None for a deletion."""
    owner = None if before is None else get_owner(tx, "group", before.id)
    if before is None or owner is None:
        return
    if after is None:
        raise _build_managed_error(owner, "delete the group")
    if after.name != before.name:
        raise _build_managed_error(owner, "rename the group")
    if changes_members:
        raise _build_managed_error(owner, "change the group's members")


def _build_managed_error(owner: SCIMClient, action: str) -> BadRequest:
    return BadRequest(f'only the SCIM client "{owner.name}" may {action}: make the change in the identity provider')
