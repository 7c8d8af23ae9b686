"""Namespaces. OpenBao lists each in its parent, and stores its records below `namespaces/<uuid>/`."""

from typing import Final

from strongroom_node.handback.context import Handback, HandbackNamespace
from strongroom_node.handback.layout import Layout
from strongroom_node.namespaces.store import PREFIX, NamespaceLimits, NamespaceLock, NamespaceRecord
from strongroom_node.namespaces.trash import ENTRY_PREFIX, TrashedNamespace, decode_entry
from strongroom_node.sdk.namespace import ROOT_ID, ROOT_NAMESPACE, Namespace
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.entry import NAMESPACE_PREFIX

_UNLOCK_KEY_CHARACTERS: Final = 24

_NAMESPACE: Final = Layout(
    NamespaceRecord,
    copied="id uuid path custom_metadata",
    custom="ancestors tainted lock limits",
    ignored="is_forced deleted_by",
)
Layout(NamespaceLock, custom="key_hash depth")
Layout(NamespaceLimits, custom="max_bytes max_leases max_mounts max_namespaces rate")
NOT_RETURNED: Final = (TrashedNamespace,)


def convert_namespaces(handback: Handback) -> None:
    """List the namespaces that return in `handback.namespaces`, and omit the others with their records."""
    root = handback.namespaces[ROOT_ID] = HandbackNamespace(handback, ROOT_NAMESPACE, "")
    records = [(_NAMESPACE.decode(record.peek()), record) for record in root.scan(f"{PREFIX}id/")]
    for stored, record in sorted(records, key=lambda pair: pair[0].path):
        with root.item(stored.path, "namespaces") as item:
            item.decode(record, _NAMESPACE)
            if stored.tainted:
                raise Obsolete
            if not handback.is_openbao:
                raise Omitted("Vault's community edition has no namespaces: use -target=openbao")
            if (parent := handback.namespaces.get(stored.parent_id)) is None:
                raise Omitted("its parent is omitted")
            fields = _NAMESPACE.encode(stored)
            if stored.lock is not None:  # only the hash of its key is stored
                fields["unlock_key"] = random_base62(_UNLOCK_KEY_CHARACTERS)
                item.report_change("it stays locked, and only sudo in the root namespace can unlock it")
            item.put(f"core/namespaces/{stored.uuid}", fields, parent)
        prefix = f"{NAMESPACE_PREFIX}{stored.id}/"
        if item.is_converted:
            namespace = Namespace(stored.id, stored.path)
            handback.namespaces[stored.id] = HandbackNamespace(handback, namespace, f"namespaces/{stored.uuid}/")
            if stored.limits not in {None, NamespaceLimits()}:
                root.omit(f"sys/namespaces/{stored.path}limits", "OpenBao has no limits for namespaces")
        elif item.omission:
            root.omit(stored.path, item.omission, prefix)
        else:
            root.omit(stored.path, "it was being deleted, and its remaining leases will not be revoked", prefix)
    for record in root.scan(ENTRY_PREFIX):
        deleted = decode_entry(record.peek()).record
        root.report_change(deleted.path, "the deleted namespace can no longer be restored")
        root.discard(f"{NAMESPACE_PREFIX}{deleted.id}/")
    root.discard(PREFIX)  # indexes and usage
