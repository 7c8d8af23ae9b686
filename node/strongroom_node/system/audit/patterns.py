"""Derive from the path of an audit search what its records may contain, although mounts have moved or changed since."""

import math
from contextlib import suppress
from dataclasses import dataclass, field

from strongroom_node.audit.search import MOUNT_DEPTH_MAX, Access, matches_any
from strongroom_node.core.components import Components
from strongroom_node.core.dependencies import DescendantAccess
from strongroom_node.core.mounts.table import PROTECTED_PATHS
from strongroom_node.engines.kv.catalog import (
    VERSIONED_PREFIXES,
    has_secret,
    is_kv_mount,
    is_versioned_mount,
    read_secret_metadata,
)
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.mount import Mount


@dataclass(slots=True)
class SearchPatterns:
    """The patterns of one search. All paths start at the root namespace."""

    current: list[str]
    """The path and, if it names a secret of a current KV v2 mount as the `kv` commands do, that secret's API paths."""
    by_mount_point: dict[str, tuple[str, ...]]
    """For each leading part of the path, the API paths that it stands for if that part was a KV v2 mount."""
    mount_points: dict[str, str] = field(default_factory=dict)
    """By accessor, the current paths of the mounts whose records may match although they have an earlier path."""
    is_versioned: bool = False
    """Whether the path is in a current KV v2 mount."""
    secret: SecretMetadata | None = None
    """The KV v2 secret that the path names, if it exists."""
    mount_created: float = math.inf
    """The Unix time at which the oldest secrets engine among `mount_points` was enabled."""

    def list_all(self) -> tuple[str, ...]:
        """Return every pattern that a matching record can have."""
        expansions = (pattern for patterns in self.by_mount_point.values() for pattern in patterns)
        return tuple(dict.fromkeys((*self.current, *expansions)))

    def matches(self, access: Access, current_path: str) -> bool:
        """Return whether an entry matches under its recorded path, or under the path that its mount has now."""
        if not access.mount_point:
            return any(matches_any(path, self.list_all()) for path in (access.path, current_path))
        locations = (access.path, access.mount_point), (current_path, self.mount_points.get(access.mount_accessor, ""))
        return any(
            matches_any(path, (*self.current, *self.by_mount_point.get(mount_point, ())))
            for path, mount_point in locations
        )


def build_patterns(descendants: DescendantAccess, path: str) -> SearchPatterns:
    """Build the patterns for an API path, a KV secret, or a prefix that ends with `*`."""
    segments = path.split("/", MOUNT_DEPTH_MAX)
    leading_parts = ("/".join(segments[:depth]) + "/" for depth in range(1, len(segments)))
    patterns = SearchPatterns([path], {part: _expand_kv_v2_path(part, path) for part in leading_parts})
    namespace_id, relative = descendants.locate(path)
    stem = relative[:-1] if relative.endswith("*") else ""  # a mount cannot leave its namespace, so `*` needs none
    with suppress(NotFound), descendants.keep_open(namespace_id) as components:
        for mount in components.mounts.all().values():
            if f"{relative}/".startswith(mount.path) or (stem and mount.path.startswith(stem)):
                patterns.mount_points[mount.accessor] = components.namespace.path + mount.path
                if not mount.path.startswith(PROTECTED_PATHS):
                    patterns.mount_created = min(patterns.mount_created, mount.created)
            if relative.startswith(mount.path) and is_versioned_mount(mount):
                _add_secret(patterns, components, mount, relative.removeprefix(mount.path))
    return patterns


def _add_secret(patterns: SearchPatterns, components: Components, mount: Mount, name: str) -> None:
    patterns.is_versioned = True
    prefix, _, remainder = name.partition("/")
    if prefix in VERSIONED_PREFIXES:
        name = remainder
    else:
        patterns.current += _expand_kv_v2_path(patterns.mount_points[mount.accessor], patterns.current[0])
    view = components.scope.view(mount.storage_prefix)
    if has_secret(view, name):
        patterns.secret = read_secret_metadata(view, name)


def _expand_kv_v2_path(mount_point: str, path: str) -> tuple[str, ...]:
    return tuple(f"{mount_point}{prefix}/{path.removeprefix(mount_point)}" for prefix in VERSIONED_PREFIXES)


class CurrentPaths:
    """Finds where the paths of one page's entries are now. A mount retains its accessor when it moves."""

    def __init__(self, descendants: DescendantAccess, patterns: SearchPatterns, accesses: list[Access]) -> None:
        self._descendants = descendants
        self._patterns = patterns
        self._recorded_mounts = {(access.mount_accessor, access.mount_point) for access in accesses}

    def find(self, access: Access) -> str:
        """Return the entry's path below the current path of its mount, or the recorded path if the mount is gone."""
        namespace_id, relative = self._descendants.locate(access.path)
        with suppress(NotFound), self._descendants.keep_open(namespace_id) as components:
            if mount := components.mounts.get_by_accessor(access.mount_accessor):
                return access.rebase_path(components.namespace.path + mount.path)
            if access.is_share_without_mount:
                return self._infer_shared_path(access, components, relative)
        return access.path

    def _infer_shared_path(self, access: Access, components: Components, relative_path: str) -> str:
        """Attribute a link to a searched mount that other entries show at its path.

        Those entries may be on another page. Without any, it suffices that the link's mount is gone, and that the
        searched mount has a secret of its name.
        """
        is_mounted = any(map(relative_path.startswith, components.mounts.all()))
        for accessor, mount_point in self._patterns.mount_points.items():
            mount = components.mounts.get_by_accessor(accessor)
            if mount is None or not is_kv_mount(mount):
                continue
            view = components.scope.view(mount.storage_prefix)
            prefix = f"{mount_point}data/" if is_versioned_mount(mount) else mount_point
            for former_point, path in access.iter_possible_moves(mount_point):
                if (accessor, former_point) in self._recorded_mounts or (
                    not is_mounted and path.startswith(prefix) and has_secret(view, path.removeprefix(prefix))
                ):
                    return path
        return access.path
