"""OpenBao's namespaces. Each is listed in its parent, and has a full storage layout below `namespaces/<uuid>/`."""

from strongroom_node.namespaces.descendants import hash_unlock_key
from strongroom_node.namespaces.names import DEPTH_MAX, is_valid_name, parse_namespace_suffix
from strongroom_node.namespaces.store import NamespaceLock, NamespaceRecord
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace
from strongroom_node.takeover.context import Conversion, SourceNamespace
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.keyring import KEYRING_KEY
from strongroom_node.takeover.records import Outcome, SourceStore

_TABLE_PREFIX = "core/namespaces/"


def convert_namespaces(conversion: Conversion) -> None:
    """Create the namespaces in the target, and list them in `conversion.namespaces`."""
    _convert_subtree(SourceNamespace(conversion, ROOT_NAMESPACE, ""), ())


def _convert_subtree(parent: SourceNamespace, ancestors: tuple[str, ...]) -> None:
    conversion = parent.conversion
    conversion.namespaces[parent.namespace.id] = parent
    conversion.run(parent.components.tokens.ensure_keys())
    for record in parent.scan(_TABLE_PREFIX):
        with parent.item(_TABLE_PREFIX + record.name, "namespaces") as item:
            fields = item.read_json(record)
            item.path = fields.text("path").removeprefix(parent.path) or item.path
            child = _convert_record(parent, fields, record.name, ancestors)
            conversion.target.namespaces.store.put(item.tx, child)
        if item.is_converted:  # the namespace was converted, not omitted
            namespace = SourceNamespace(conversion, Namespace(child.id, child.path), f"namespaces/{child.uuid}/")
            _convert_subtree(namespace, (*ancestors, child.id))
        else:
            _omit_subtree(conversion.store, record.name)


def _convert_record(
    parent: SourceNamespace, fields: JSONFields, uuid: str, ancestors: tuple[str, ...]
) -> NamespaceRecord:
    namespace_id = fields.text("id")
    path = fields.text("path")
    name = path.removeprefix(parent.path).removesuffix("/")
    store = parent.conversion.target.namespaces.store
    if parent.store.get(f"namespaces/{uuid}/{KEYRING_KEY}") is not None:
        raise Omitted("it has its own seal")
    if fields.boolean("tainted"):
        raise Omitted("it was being deleted")
    if path != f"{parent.path}{name}/" or not is_valid_name(name) or len(ancestors) >= DEPTH_MAX:
        raise Omitted(f"its name is invalid, or it is nested more than {DEPTH_MAX} levels deep")
    if not namespace_id or parse_namespace_suffix("." + namespace_id) != namespace_id or fields.text("uuid") != uuid:
        raise Omitted("its ID has an unsupported form")
    if store.get(namespace_id) is not None or store.get_child(parent.namespace.id, name) is not None:
        raise Omitted("another namespace has the same ID or name")
    unlock_key = fields.text("unlock_key")
    return NamespaceRecord(
        id=namespace_id,
        uuid=uuid,
        path=path,
        ancestors=ancestors,
        custom_metadata=fields.text_map("custom_metadata"),
        # The source does not record who set the lock. With depth 0, unlocking without the key needs sudo in the root
        # namespace.
        lock=NamespaceLock(hash_unlock_key(unlock_key), depth=0) if unlock_key else None,
    )


def _omit_subtree(store: SourceStore, uuid: str) -> None:
    """Omit the records of a namespace and its descendants. The report already lists the namespace as omitted."""
    pending = [uuid]
    while pending:
        for record in store.scan(f"namespaces/{pending.pop()}/"):
            store.set_outcome(record.number, Outcome.OMITTED)
            if record.name.startswith(_TABLE_PREFIX):
                pending.append(record.name.removeprefix(_TABLE_PREFIX))
