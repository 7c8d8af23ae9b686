"""The mount table: which engine or auth method is mounted at which path."""

from collections.abc import Iterable

import msgspec

from strongroom_node.core.mounts.trash import TRASH_PREFIX, MountTrash, TrashedMount
from strongroom_node.problems.redaction import quote_input
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.mount import Mount, MountConfig
from strongroom_node.tokens.ttl import TTLLimits
from strongroom_storage.crypto.entropy import random_bytes, random_uuid
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import DecodedRecord, StorageView

PROTECTED_PATHS = ("sys/", "cubbyhole/", "identity/", "auth/", "audit/")
"""Paths that no operator may mount on, unmount or move."""

_NAMESPACE_CONFLICT_MESSAGE = (
    "path is already in use by the namespace {}/; a mount cannot be created in or moved to another namespace"
)

BUILT_IN_PATHS = ("sys/", "cubbyhole/", "identity/", "auth/token/")
"""The mounts that every namespace has."""

_STORAGE_PREFIXES = ("mounts/", "auth/")
TABLE_PREFIXES = (*(f"core/{prefix}" for prefix in _STORAGE_PREFIXES), TRASH_PREFIX)
"""Where a namespace stores its table and its trash."""


def generate_accessor(kind: str) -> str:
    """Generate a mount accessor in Vault's format: `kv_1a2b3c4d`."""
    return f"{kind}_{random_bytes(4).hex()}"


def build_default_mounts(now: float) -> list[Mount]:
    """Return the mounts of a new cluster."""

    def build_mount(path: str, kind: str, description: str, **settings: object) -> Mount:
        accessor = generate_accessor(f"auth_{kind}" if settings.get("is_auth") else kind)
        values = {"uuid": random_uuid(), "path": path, "type": kind, "accessor": accessor}
        return msgspec.convert({**values, "description": description, "created": now, **settings}, Mount)

    authorization_passthrough = {"passthrough_request_headers": ("Authorization",)}
    accept_passthrough = {"passthrough_request_headers": ("Accept",)}
    return [
        build_mount("cubbyhole/", "cubbyhole", "per-token private secret storage", local=True),
        build_mount("identity/", "identity", "identity store", config=authorization_passthrough),
        build_mount(
            "sys/",
            "system",
            "system endpoints used for control, policy and debugging",
            seal_wrap=True,
            config=accept_passthrough,
        ),
        build_mount(
            "auth/token/", "token", "token based credentials", is_auth=True, config={"token_type": "default-service"}
        ),
    ]


class MountTable:
    """The mounts, read through the barrier and cached until the table's generation changes.

    `default_limits` are the server's default lease limits, which a mount may override.
    """

    def __init__(
        self, scope: Scope, default_limits: TTLLimits, child_namespace_names: StorageView | None = None
    ) -> None:
        """Create the table without reading anything, because the barrier may be sealed.

        `child_namespace_names` has a key for each child namespace. No mount's path may start with such a name.
        """
        self._child_namespace_names = child_namespace_names
        self._scope = scope
        self._view = scope.view("core/")
        self.default_limits = default_limits
        self.trash = MountTrash(scope.view)
        self._generation = -1
        self._mounts: dict[str, Mount] = {}
        self._by_accessor: dict[str, Mount] = {}
        self._cached_records: dict[str, dict[str, DecodedRecord[Mount]]] = {prefix: {} for prefix in _STORAGE_PREFIXES}

    @property
    def generation(self) -> int:
        """Return a counter that changes whenever any mount changes."""
        return self._scope.generation("mounts")

    def all(self) -> dict[str, Mount]:
        """Return all mounts by path. The dict is cached until a mount changes. Auth paths start with `auth/`."""
        generation = self._scope.generation("mounts")
        if generation != self._generation:
            self._cached_records = {
                prefix: self._view.load_records(prefix, _decode_mount, cached)
                for prefix, cached in self._cached_records.items()
            }
            entries = (entry.value for table in self._cached_records.values() for entry in table.values())
            self._mounts = {mount.path: mount for mount in entries}
            self._by_accessor = {mount.accessor: mount for mount in self._mounts.values()}
            self._generation = generation
        return self._mounts

    def get(self, path: str) -> Mount | None:
        """Return the mount at exactly this path, or None."""
        return self.all().get(path)

    def list_kv_v2_paths(self) -> set[str]:
        """Return the paths of the KV version 2 mounts."""
        mounts = (mount for mount in self.all().values() if mount.type == "kv" and not mount.is_external)
        return {mount.path for mount in mounts if (mount.options or {}).get("version") == "2"}

    def get_by_accessor(self, accessor: str) -> Mount | None:
        """Return the mount with this accessor, or None."""
        self.all()
        return self._by_accessor.get(accessor)

    def require_mounted(self, mount: Mount, path: str) -> Mount:
        """Return the mount's current entry. Raises NotFound if the mount is deleted or tainted.

        Call this again before issuing anything that disabling the mount must revoke, because the mount may have been
        disabled since the request was routed.
        """
        current_mount = self.get_by_accessor(mount.accessor)
        if current_mount is None or current_mount.tainted:
            raise build_no_route_error(path)
        return current_mount

    def get_mount_ttl_limits(self, mount: Mount) -> TTLLimits:
        """Return the mount's lease TTL limits. A mount's max TTL may exceed the server's."""
        defaults = self.default_limits
        return TTLLimits(mount.config.default_lease_ttl or defaults.default, mount.config.max_lease_ttl or defaults.max)

    async def add(self, mount: Mount) -> None:
        """Add a mount to the table. Raises BadRequest if its path is in use."""
        with self._view.transaction() as tx:
            self.put_in_transaction(tx, mount)
        await tx.commit()

    async def replace(self, before: Mount, after: Mount) -> None:
        """Write a changed entry.

        Raises BadRequest if the stored entry is no longer `before`, which prevents lost updates, or if the new path is
        in use.
        """
        with self._view.transaction() as tx:
            self._require_unchanged(tx, before)
            self.put_in_transaction(tx, after)
        await tx.commit()

    def _require_unchanged(self, tx: Transaction, mount: Mount) -> None:
        if tx.get_cached(_build_storage_key(mount), _decode_mount) != mount:
            raise BadRequest(f'the mount "{mount.path}" was modified concurrently; check it and retry')

    def put_in_transaction(self, tx: Transaction, mount: Mount) -> None:
        """Write an entry in the caller's transaction. Raises BadRequest if a mount or a namespace has its path."""
        self.require_path_available_in_transaction(tx, mount.path, mount.uuid)
        name = mount.path.partition("/")[0]
        if (
            self._child_namespace_names is not None
            and name.isascii()
            and tx.for_view(self._child_namespace_names).get(name) is not None
        ):
            raise BadRequest(_NAMESPACE_CONFLICT_MESSAGE.format(name))
        self.put_entry(tx, mount)

    def put_entry(self, tx: Transaction, mount: Mount) -> None:
        """Write an entry whose path the caller knows to be free."""
        tx.for_view(self._view).put(_build_storage_key(mount), msgspec.msgpack.encode(mount))

    def require_path_available_in_transaction(self, tx: Transaction, path: str, own_uuid: str = "") -> None:
        """Raise BadRequest if an applied or in-flight mount other than `own_uuid` is at, above or below `path`."""
        tx = tx.for_view(self._view)
        mounts_by_uuid: dict[str, Mount | None] = {other.uuid: other for other in self.all().values()}
        for prefix in _STORAGE_PREFIXES:
            mounts_by_uuid |= {
                uuid: tx.get_cached(prefix + uuid, _decode_mount) for uuid in tx.list_unapplied_keys(prefix)
            }
        mounts_by_uuid.pop(own_uuid, None)
        _require_free_path(path, (other.path for other in mounts_by_uuid.values() if other is not None))

    async def remove(self, mount: Mount) -> None:
        """Delete the entry of a mount whose storage and leases have already been removed."""
        with self._view.transaction() as tx:
            tx.delete(_build_storage_key(mount))
        await tx.commit()

    async def move_to_trash(self, tainted_mount: Mount, entry: TrashedMount) -> None:
        """Move a mount whose leases were revoked to the trash. Raises BadRequest if the mount has changed."""
        with self._view.transaction() as tx:
            self._require_unchanged(tx, tainted_mount)
            tx.delete(_build_storage_key(tainted_mount))
            self.trash.put(tx, entry)
        await tx.commit()

    async def restore(self, entry: TrashedMount, mount: Mount) -> None:
        """Restore an entry of the trash as `mount`. Raises BadRequest if its path is in use or the entry is gone."""
        with self._view.transaction() as tx:
            self.trash.delete_if_unchanged(tx, entry)
            self.put_in_transaction(tx, mount)
        await tx.commit()

    def check_path_available(self, path: str) -> None:
        """Raise BadRequest if a mount exists at, above or below `path`, or if `path` is in a child namespace."""
        _require_free_path(path, self.all())
        if self.is_in_child_namespace(path):
            raise BadRequest(_NAMESPACE_CONFLICT_MESSAGE.format(path.partition("/")[0]))

    def is_path_available(self, path: str) -> bool:
        """Return whether `check_path_available` accepts a path."""
        try:
            self.check_path_available(path)
        except BadRequest:
            return False
        return True

    def is_in_child_namespace(self, path: str) -> bool:
        """Return whether the first segment of a path is the name of a child namespace."""
        name = path.partition("/")[0]
        return (
            self._child_namespace_names is not None
            and name.isascii()
            and bool(self._child_namespace_names.get_modify_index(name))
        )


def _require_free_path(path: str, paths: Iterable[str]) -> None:
    for existing_path in paths:
        if existing_path.startswith(path) or path.startswith(existing_path):
            raise BadRequest(f"path is already in use at {existing_path.removeprefix('auth/')}")


def build_no_route_error(path: str) -> NotFound:
    """Return the error for a path that no mount serves."""
    return NotFound(f"no handler for route {quote_input(path)}. route entry not found.")


def _build_storage_key(mount: Mount) -> str:
    return f"{'auth' if mount.is_auth else 'mounts'}/{mount.uuid}"


def _decode_mount(value: bytes) -> Mount:
    return msgspec.msgpack.decode(value, type=Mount)


def normalize_mount_path(path: str, *, is_auth: bool = False) -> str:
    """Normalize a mount path: no repeated slashes, a trailing slash, and the prefix `auth/` for auth methods.

    Raises BadRequest if the path is empty, or if a segment is `.` or `..` or has leading or trailing whitespace.
    """
    normalized = "/".join(part for part in path.split("/") if part)
    if not normalized or any(part in {".", ".."} or part != part.strip() for part in normalized.split("/")):
        raise BadRequest(f'invalid mount path "{path[:200]}"')
    if len(normalized) > 200 or not normalized.isprintable() or "+" in normalized.split("/") or "*" in normalized:
        raise BadRequest("mount path is too long or contains invalid characters")
    return f"auth/{normalized}/" if is_auth else f"{normalized}/"


__all__ = [
    "PROTECTED_PATHS",
    "Mount",
    "MountConfig",
    "MountTable",
    "build_default_mounts",
    "build_no_route_error",
    "normalize_mount_path",
]
