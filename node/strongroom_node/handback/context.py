"""The contexts of a handback's converters: the whole conversion, one namespace, or one mount."""

import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from strongroom_node.core.mounts.plugins import get_storage_prefix
from strongroom_node.differences.row import Action, Difference
from strongroom_node.handback.items import HandbackItem, HandbackSection
from strongroom_node.handback.source import SnapshotRecords
from strongroom_node.handback.target import VaultStore
from strongroom_node.identity import keys
from strongroom_node.lease_index.lease import Lease
from strongroom_node.namespaces.store import NamespaceStore
from strongroom_node.recovery.scratch import JoinIndex, ScratchDirectory
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.records import Outcome
from strongroom_node.takeover.report import Report


@dataclass(frozen=True, slots=True)
class VaultSecret:
    """The engine's part of a lease in the target: its `secret_type`, its other `internal_data`, and its `data`."""

    secret_type: str
    internal: dict[str, Any] = field(repr=False)
    data: dict[str, Any] = field(default_factory=dict, repr=False)


def _reject_lease(_mount: HandbackMount, _item: HandbackItem, _lease: Lease) -> VaultSecret:
    raise Omitted("leases of this mount type cannot return")


@dataclass(frozen=True, slots=True)
class HandbackConverter:
    """The converter of a mount type: `CONVERTER` in the module that `registry.py` names.

    `convert` converts the mount's records; if it raises Omitted, the mount is omitted. `convert_lease` runs later,
    inside the item of a lease, and may raise Omitted or Obsolete.
    """

    convert: Callable[[HandbackMount], None]
    convert_lease: Callable[[HandbackMount, HandbackItem, Lease], VaultSecret] = _reject_lease


@dataclass(slots=True, kw_only=True)
class Handback:
    """The state of one handback. `now` is its start in Unix seconds."""

    store: SnapshotRecords
    target: VaultStore
    is_openbao: bool
    """Whether the result may use what only OpenBao has. Otherwise it is for Vault."""
    report: Report
    now: float
    scratch: ScratchDirectory
    namespaces: dict[str, HandbackNamespace] = field(default_factory=dict)
    """The namespaces that return, by ID, each before its children."""
    renamed_paths: dict[str, str] = field(default_factory=dict)
    """The new API path of each entity or group whose name conflicts in the target, by its old one."""

    @property
    def product(self) -> str:
        """Return the target's name, for the report."""
        return "OpenBao" if self.is_openbao else "Vault"

    def report_difference(self, difference: Difference, item: HandbackItem, **values: object) -> None:
        """Apply a difference's effect to an item that it concerns, if the target differs. May raise Omitted."""
        effect = difference.handback
        if not (effect.reason and difference.applies_to(self.product)):
            return
        reason = effect.reason.format(product=self.product, **values)
        if effect.action is Action.OMIT:
            raise Omitted(reason)
        if effect.action is Action.CONSENT:
            item.omit_restriction(effect.path, reason)
        else:
            item.report_change(reason)

    def create_index(self) -> JoinIndex:
        """Create an unencrypted on-disk map, so store no secret in it. Each map has its own file."""
        return JoinIndex(self.scratch.create_store())


class HandbackNamespace(HandbackSection):
    """A namespace. `scope` and `view` read its part of the snapshot, without claiming a record."""

    def __init__(self, handback: Handback, namespace: Namespace, target_prefix: str) -> None:
        self.scope = NamespaceStore(handback.store.barrier).create_scope(namespace.id)
        self.view = self.scope.view("")
        super().__init__(
            handback.store, handback.report, self.view.prefix, namespace.path, handback.target, target_prefix
        )
        self.handback = handback
        self.namespace = namespace
        self.mounts: dict[str, HandbackMount] = {}
        """The mounts by path, including the omitted ones."""
        self.mounts_by_accessor: dict[str, HandbackMount] = {}
        self.renamed_alias_accessors: set[str] = set()
        """The auth mounts in which an alias gets another name."""

    @cached_property
    def has_new_ids(self) -> bool:
        """Return whether any identity ID gets the namespace's suffix. Those from OpenBao have it already."""
        suffix = self.namespace.suffix
        prefixes = (keys.ENTITY, keys.GROUP, keys.ALIAS, keys.GROUP_ALIAS) if suffix else ()
        records = (record for prefix in prefixes for record in self.scan(f"identity/{prefix}", include_processed=True))
        return any(not record.name.endswith(suffix) for record in records)

    def list_ancestors(self) -> list[HandbackNamespace]:
        """List the namespaces above this one, starting with the root."""
        others = self.handback.namespaces.values()
        return [other for other in others if other is not self and self.path.startswith(other.path)]


class HandbackMount(HandbackSection):
    """A mount. It keeps its UUID and accessor. `view` reads its engine's storage, without claiming a record."""

    def __init__(self, namespace: HandbackNamespace, entry: Mount) -> None:
        self.view = namespace.view.sub_view(get_storage_prefix(entry))
        target_prefix = namespace.target_prefix + entry.storage_prefix
        path = namespace.path + entry.path
        super().__init__(namespace.store, namespace.report, self.view.prefix, path, namespace.target, target_prefix)
        self.handback = namespace.handback
        self.namespace = namespace
        self.entry = entry
        self.backend_aware_uuid = entry.backend_uuid or (entry.uuid if entry.is_external else str(uuid.uuid4()))
        self.converter = HandbackConverter(lambda _mount: None)
        self.omission = ""
        """Why the mount is omitted; empty if it returns."""

    def omit_mount(self, reason: str) -> None:
        """Omit the mount with all its records, including those that were converted already."""
        self.omission = self.omission or reason
        self.report.add_omission(self.path, reason)
        self.target.drop(self.target_prefix)
        for record in self.scan(include_processed=True):
            self.store.set_outcome(record.number, Outcome.OMITTED)
