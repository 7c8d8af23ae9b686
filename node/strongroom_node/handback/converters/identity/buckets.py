"""The 256 buckets in which the target packs entities, groups or local aliases, and the alias that all of them have."""

import hashlib
from dataclasses import dataclass
from typing import Annotated, Final

from strongroom_node.handback.context import HandbackMount, HandbackNamespace
from strongroom_node.handback.converters.identity.names import qualify_id
from strongroom_node.handback.go_values import to_protobuf_time
from strongroom_node.handback.layout import Layout
from strongroom_node.identity.records import Alias
from strongroom_node.sdk.parsing.protobuf_messages import Timestamp, encode_message
from strongroom_node.sdk.token_fields import sanitize_policies

# The converters of the auth methods report that the target ignores the case of an alias.
Layout(
    Alias,
    custom="id owner name mount_accessor mount_type metadata custom_metadata created updated local merged_from "
    "exact_case_name is_carried removal_time",
)

_TYPE_URL_PREFIX: Final = "type.googleapis.com/identity."


@dataclass(frozen=True, slots=True, kw_only=True)
class AliasMessage:
    """The protobuf message `identity.Alias`."""

    id: Annotated[str, 1]
    canonical_id: Annotated[str, 2]
    mount_type: Annotated[str, 3]
    mount_accessor: Annotated[str, 4]
    metadata: Annotated[dict[str, str], 6]
    name: Annotated[str, 7]
    creation_time: Annotated[Timestamp | None, 8]
    last_update_time: Annotated[Timestamp | None, 9]
    merged_from_canonical_ids: Annotated[list[str], 10]
    namespace_id: Annotated[str, 11]
    custom_metadata: Annotated[dict[str, str], 12]
    local: Annotated[bool, 13]
    local_bucket_key: Annotated[str, 14]


@dataclass(frozen=True, slots=True)
class _Any:
    type_url: Annotated[str, 1]
    value: Annotated[bytes, 2]


@dataclass(frozen=True, slots=True)
class _Item:
    id: Annotated[str, 1]
    message: Annotated[_Any, 2]


@dataclass(frozen=True, slots=True)
class _Bucket:
    key: Annotated[str, 1]
    items: Annotated[list[_Item], 2]


def compute_bucket_number(identity_id: str) -> int:
    """Return the bucket in which the target looks for an ID."""
    return hashlib.md5(identity_id.encode(), usedforsecurity=False).digest()[0]


def put_bucket(mount: HandbackMount, key: str, type_name: str, messages: dict[str, object]) -> None:
    """Write a bucket with the messages by ID, unless there are none."""
    type_url = _TYPE_URL_PREFIX + type_name
    if items := [_Item(item_id, _Any(type_url, encode_message(message))) for item_id, message in messages.items()]:
        mount.put(key, encode_message(_Bucket(key, items)))


def build_alias(namespace: HandbackNamespace, alias: Alias, local_bucket_key: str = "") -> AliasMessage:
    """Build an alias's message. It returns even without its mount, because a policy template may still use it."""
    return AliasMessage(
        id=qualify_id(namespace, alias.id),
        canonical_id=qualify_id(namespace, alias.owner),
        mount_type=alias.mount_type,
        mount_accessor=alias.mount_accessor,
        metadata=alias.metadata or {},
        name=alias.name,
        creation_time=to_protobuf_time(alias.created),
        last_update_time=to_protobuf_time(alias.updated),
        merged_from_canonical_ids=[qualify_id(namespace, merged_id) for merged_id in alias.merged_from],
        namespace_id=namespace.namespace.id,
        custom_metadata=alias.custom_metadata or {},
        local=alias.local,
        local_bucket_key=local_bucket_key,
    )


def select_policies(policies: tuple[str, ...], as_given: tuple[str, ...]) -> list[str]:
    """Return the policies in the operator's order if that changes nothing else. The target does not sanitize them."""
    return list(as_given if sanitize_policies(as_given) == policies and set(as_given) == set(policies) else policies)


def report_new_ids(mount: HandbackMount, path: str, identity_id: str) -> None:
    """Report once for `path` that OpenBao changes the IDs of a namespace, if it changes this one."""
    if qualify_id(mount.namespace, identity_id) != identity_id:
        mount.report_change(
            path, f"IDs get the suffix {mount.namespace.namespace.suffix}, also in tokens and certificates"
        )
