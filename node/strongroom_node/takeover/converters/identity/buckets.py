"""The buckets in which Vault packs entities, groups and local aliases, and the fields that these have in common."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from strongroom_node.engines.identity.engine import parse_policy_changes
from strongroom_node.identity import keys
from strongroom_node.identity.records import Alias
from strongroom_node.sdk.token_fields import sanitize_policies
from strongroom_node.takeover.context import SourceMount, SourceNamespace
from strongroom_node.takeover.errors import (
    FormatInvalid,
    TakeoverFailed,
    describe_item_error,
    is_item_error,
)
from strongroom_node.takeover.fields import ProtobufFields
from strongroom_node.takeover.formats.compression import decompress
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome, Record
from strongroom_node.takeover.report import escape_path


@contextmanager
def require_readable(record: Record) -> Iterator[None]:
    """Raise TakeoverFailed if the block fails to convert a record, whose access restrictions would then be lost."""
    try:
        yield
    except Exception as error:
        if is_item_error(error):
            reason = describe_item_error(error)
            raise TakeoverFailed(f"{escape_path(record.key)} restricts access, but is corrupt: {reason}") from error
        raise


def unpack_bucket(mount: SourceMount, record: Record) -> dict[str, ProtobufFields]:
    """Return a bucket's protobuf messages by ID, and mark the bucket as converted. Raises FormatInvalid."""
    bucket = ProtobufFields(decompress(record.peek()))
    bucket.ignore(1)
    messages = {}
    for entry in bucket.messages(2):
        entry.message(2).ignore(1)  # the URL of the message's type
        messages[entry.text(1)] = ProtobufFields(entry.message(2).data(2))
    if any(bucket.iter_unread_fields()):
        raise FormatInvalid("the bucket has an unknown layout")
    if not record.outcome:
        mount.store.set_outcome(record.number, Outcome.CONVERTED)
    return messages


def find_record_namespace(namespace: SourceNamespace, namespace_id: str) -> SourceNamespace | None:
    """Return the namespace that owns a record, or None if that namespace is not converted.

    The owner may differ from `namespace`, in which the record is stored. An empty `namespace_id` means `namespace`.
    """
    return namespace.conversion.namespaces.get(namespace_id) if namespace_id else namespace


def list_namespace_and_ancestors(namespace: SourceNamespace) -> list[SourceNamespace]:
    """Return a namespace and its ancestors, nearest first."""
    conversion = namespace.conversion
    lineage = [namespace]
    while record := conversion.target.namespaces.store.get(lineage[-1].namespace.id):  # the root has no record
        lineage.append(conversion.namespaces[record.parent_id])
    return lineage


def require_id(text: str) -> str:
    """Return an ID that is safe in a storage key. Raises FormatInvalid."""
    if not keys.is_id(text):
        raise FormatInvalid("an ID has an unsupported form")
    return text


def build_policy_fields(names: tuple[str, ...]) -> dict[str, Any]:
    """Return the policy fields of an entity or group, without `root` in any spelling."""
    return parse_policy_changes([name for name in names if "root" not in sanitize_policies([name])])


def report_root_policy(item: Item, names: tuple[str, ...]) -> None:
    """Report a change if `build_policy_fields` drops `root`, which old versions of Vault accepted."""
    if "root" in sanitize_policies(names):
        item.report_change("the root policy is removed from it")


def read_alias(fields: ProtobufFields, owner_id: str, namespace: SourceNamespace) -> Alias:
    """Read an alias. It is kept even if its mount is gone, because a policy template may still use it."""
    fields.ignore(2, 5, 11, 14)  # its owner, mount path, namespace and bucket
    mount = namespace.mounts_by_accessor.get(fields.text(4))
    mount_type = fields.text(3)
    return Alias(
        id=require_id(fields.text(1)),
        owner=owner_id,
        name=fields.text(7),
        mount_accessor=fields.text(4),
        mount_type=mount_type if mount is None else mount.entry.type,
        metadata=fields.text_map(6) or None,
        custom_metadata=fields.text_map(12) or None,
        created=fields.microseconds(8),
        updated=fields.microseconds(9),
        local=fields.boolean(13),
        merged_from=fields.texts(10),
        is_carried=True,
    )


def report_duplicate(namespace: SourceNamespace) -> None:
    """Record a duplicate name, with which Vault compares all names by case."""
    namespace.has_duplicate_names = True
    reason = "because of duplicate names, a login with another case than its alias's is rejected, except with LDAP"
    namespace.report_change("identity/entity-alias", reason)
