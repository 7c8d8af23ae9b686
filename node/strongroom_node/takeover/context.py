"""The contexts of a converter: the whole conversion, one namespace, or one mount.

An *item* is a group of source records that is converted atomically. A record is *converted*, *obsolete* (no
longer needed) or *omitted* (not converted, and reported to the operator).
"""

import hashlib
import math
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import msgspec

from strongroom_node.config.schema import ServerConfig
from strongroom_node.core.components import Components
from strongroom_node.core.mounts.plugins import get_storage_prefix
from strongroom_node.differences.row import Action, Difference
from strongroom_node.recovery.scratch import JoinIndex, ScratchDirectory
from strongroom_node.recovery.target import TargetStore
from strongroom_node.sdk.engine import Engine
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.namespace import ROOT_ID, Namespace
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item, Section
from strongroom_node.takeover.manifest import TAG_BYTES, ReuseTerms
from strongroom_node.takeover.records import SourceStore
from strongroom_node.takeover.report import Report, SourceInfo
from strongroom_node.takeover.source_settings import SourceSettings
from strongroom_node.version import read_build_version


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceLease:
    """The lease of a secret. `internal` is its `internal_data`.

    The converter must read every field of `internal` except `secret_type`; otherwise the lease is omitted. `data` is
    the response that the client received. It holds the secret itself, so copy only names from it.
    """

    id: str
    secret_type: str
    internal: JSONFields = field(repr=False)
    data: dict[str, Any] = field(repr=False)
    issue_time: float
    expire_time: float
    token: str = field(repr=False)
    """The token that requested the secret, in its stored form."""


@dataclass(frozen=True, slots=True)
class ConvertedLease:
    """The engine-specific fields of a Strongroom `Lease`.

    `kind` is the secret type. `system` names the external system that holds the credential, such as a database
    connection.
    """

    kind: str
    internal: dict[str, Any] = field(repr=False)
    system: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceLogin:
    """The login that issued a token. `internal` is as in `SourceLease`, and `path` includes the mount."""

    path: str
    internal: JSONFields = field(repr=False)
    metadata: dict[str, str]
    alias_name: str = ""


def _reject_lease(_mount: SourceMount, _item: Item, _lease: SourceLease) -> ConvertedLease:
    raise Omitted("leases of this mount type are not supported")


@dataclass(frozen=True, slots=True)
class MountConverter:
    """The converter of a mount type: `CONVERTER` in the module that `registry.py` names.

    `convert` converts the mount's records. The hooks run later, inside the item of a lease or token, and may raise
    Omitted or Obsolete. If the engine stores its own records for a lease, `convert_lease` writes them with
    `item.tx.for_view(mount.view)`. `convert_login` returns the internal data that our auth method needs to renew the
    token.
    """

    convert: Callable[[SourceMount], None]
    convert_lease: Callable[[SourceMount, Item, SourceLease], ConvertedLease] = _reject_lease
    convert_login: Callable[[SourceMount, Item, SourceLogin], dict[str, Any]] = lambda _mount, _item, _login: {}
    reuse_inputs: tuple[str, ...] | None = None
    """The prefixes of the mount's records on which its leases and other reusable items depend.

    With None, a catch-up converts every lease again. That is needed if leases change records that they share.
    """


@dataclass(slots=True, kw_only=True)
class Conversion:
    """The state of one takeover. `config` is the new server's, and `now` is the start time in Unix seconds."""

    source: SourceInfo
    store: SourceStore
    target: TargetStore
    config: ServerConfig
    report: Report
    now: float
    scratch: ScratchDirectory
    source_settings: SourceSettings = field(default_factory=SourceSettings)
    namespaces: dict[str, SourceNamespace] = field(default_factory=dict)
    """The converted namespaces by ID, each before its children."""

    def report_difference(self, difference: Difference, item: Item, **values: object) -> None:
        """Apply a difference's effect to an item that it concerns, if the source differs. May raise Omitted."""
        effect = difference.takeover
        if not (effect.reason and difference.applies_to(self.source.product)):
            return
        reason = effect.reason.format(product=self.source.product, **values)
        if effect.action is Action.OMIT:
            raise Omitted(reason)
        item.report_change(reason)

    def create_index(self) -> JoinIndex:
        """Create an on-disk key-value map. Each map has its own file, so share one map among namespaces and mounts."""
        return JoinIndex(self.scratch.create_store())

    def compute_fingerprints(self) -> dict[str, bytes]:
        """Return, by mount path, a digest of what the mount's reusable items depend on. Call this at the end."""
        version = read_build_version()
        return {path: mount.compute_fingerprint(version) for path, mount in self.namespaces[ROOT_ID].mounts.items()}

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run one of the server's asynchronous functions. Its writes are not part of any item."""
        return self.target.runner.run(coroutine)


class SourceNamespace(Section):
    """A namespace that is converted. Keys are relative to its part of the source, such as `sys/policy/default`."""

    def __init__(self, conversion: Conversion, namespace: Namespace, prefix: str) -> None:
        view = conversion.target.namespaces.store.create_scope(namespace.id).view("")
        super().__init__(conversion.store, conversion.report, prefix, namespace.path, view)
        self.conversion = conversion
        self.namespace = namespace
        self.mounts: dict[str, SourceMount] = {}
        """The mounts by path, including the omitted ones."""
        self.mounts_by_accessor: dict[str, SourceMount] = {}
        self.has_duplicate_names = False
        """Whether two entities, aliases or groups have names that differ only in case."""

    @property
    def components(self) -> Components:
        """Return the namespace's stores in the target, such as `tokens` and `policies`."""
        return self.conversion.target.namespaces.open(self.namespace.id).components

    def find_mount(self, path: str) -> SourceMount | None:
        """Return the mount, converted or omitted, that serves a request path or issued a lease ID."""
        end = 0
        while end := path.find("/", end) + 1:
            if (mount := self.mounts.get(path[:end])) is not None:
                return mount
        return None


class SourceMount(Section):
    """A mount. Keys are relative to its source storage. `view` and the table `entry` belong to the target."""

    def __init__(self, namespace: SourceNamespace, entry: Mount, backend_aware_uuid: str) -> None:
        view = namespace.view.sub_view(get_storage_prefix(entry))
        prefix = namespace.prefix + entry.storage_prefix
        super().__init__(namespace.store, namespace.report, prefix, namespace.path + entry.path, view)
        self.conversion = namespace.conversion
        self.namespace = namespace
        self.entry = entry
        self.backend_aware_uuid = backend_aware_uuid
        self.converter = MountConverter(lambda _mount: None)
        self.omission = ""
        """Why the mount is omitted; empty if it is converted."""

    @cached_property
    def engine(self) -> Engine:
        """Return a Strongroom engine that uses the target storage. The engine must not contact an external system."""
        return self.namespace.components.plugins.create_engine(self.entry)[1]

    def allow_reuse(
        self, item: Item, *, valid_until: float = math.inf, owner_index: int = 0, directory: str = ""
    ) -> None:
        """Let a catch-up reuse an item while its claimed records, this mount and the `ReuseTerms` are unchanged.

        The item must neither write nor depend on a record that other items write, except the token that owns it. That
        excludes namespaces other than root, in which each transaction updates the usage ledger.
        """
        if self.namespace.namespace.is_root:
            item.reuse_terms = ReuseTerms(self.entry.path, valid_until, owner_index, directory)

    def compute_fingerprint(self, version: str) -> bytes:
        """Return a digest of the converters' version, the mount's entry and outcome, and its `reuse_inputs`."""
        entry = msgspec.structs.replace(self.entry, created=0.0)
        digest = hashlib.sha256(msgspec.json.encode((version, entry, self.backend_aware_uuid, bool(self.omission))))
        for prefix in self.converter.reuse_inputs or ():
            for record in self.scan(prefix, include_processed=True):
                digest.update(record.raw_value[-TAG_BYTES:])
        return digest.digest()[:16]

    def report_expired_lease(self) -> None:
        """Count a converted lease that is due for revocation."""
        self.report.expired_leases[self.path] += 1
