"""Decide which API paths of other callers' requests a caller may see."""

from typing import Final

from strongroom_node.core.components import Components
from strongroom_node.core.mounts.router import Route
from strongroom_node.engines.kv.catalog import VERSIONED_PREFIXES, is_kv_mount, is_versioned_mount
from strongroom_node.policy import capability
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.visibility import SecretFilter, Visibility
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.request import Operation

CACHED_PATHS_MAX: Final = 50_000


class PathFilter:
    """A path is visible to a caller who may read it or list its folder, unless a rule denies it.

    KV secrets follow the rules of `sys/search`. A path that contains no name needs only some access to its mount.
    """

    def __init__(self, parts: Components, acl: ACL) -> None:
        """Set up the filter for one request."""
        self._parts, self._acl = parts, acl
        self._cache: dict[str, bool] = {}

    def is_visible(self, path: str) -> bool:
        """Return whether the caller may see a full API path."""
        if self._acl.is_root:
            return True
        is_visible = self._cache.get(path)
        if is_visible is None:
            if len(self._cache) >= CACHED_PATHS_MAX:
                self._cache.clear()
            is_visible = self._cache[path] = self._check_path(path)
        return is_visible

    def is_mount_visible(self, prefix: str) -> bool:
        """Return whether the caller may see a path prefix that contains no name but that of its mount."""
        route = self._find_route(prefix)
        if route is None:
            return not prefix or self._acl.has_mount_access(prefix)
        return route.type.built_in_mount_only or self._acl.has_mount_access(route.mount.path)

    def _find_route(self, path: str) -> Route | None:
        try:
            return self._parts.router.find(path)
        except NotFound:  # the mount's plugin is not installed
            return None

    def _check_path(self, path: str) -> bool:
        route, acl = self._find_route(path), self._acl
        if route is not None:
            mount, relative = route.mount, path[len(route.mount.path) :]
            if is_kv_mount(mount):
                is_versioned, (prefix, _, rest) = is_versioned_mount(mount), relative.partition("/")
                name = rest if is_versioned and prefix in VERSIONED_PREFIXES else relative
                return SecretFilter(acl, mount.path, is_versioned=is_versioned).check(name) is not Visibility.HIDDEN
            match = route.match(relative.removesuffix("/"), Operation.HELP)
            if match is not None and not match[0].captures:
                return self.is_mount_visible(mount.path)
            if match is not None and (spelling := route.find_spelling(match[0])) is not None:
                acl, path = acl.with_spelling(spelling), spelling.one(path)
        decision = acl.check(Operation.READ, path)
        if decision.capability_bits & capability.DENY:
            return False
        return decision.allowed or acl.check(Operation.LIST, path[: path.rfind("/") + 1]).allowed
