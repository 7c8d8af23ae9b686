"""Decide which API paths a caller may see in usage reports, which cover the requests of other callers too."""

from typing import Final, NamedTuple

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.denied_objects import is_object_denied, locate_secret
from strongroom_node.engines.kv.catalog import is_kv_mount
from strongroom_node.policy.visibility import Visibility, get_folder
from strongroom_node.sdk.request import Operation

CACHED_PATHS_MAX: Final = 50_000


class _PathAccess(NamedTuple):
    is_denied: bool = False
    is_discoverable: bool = False
    is_readable: bool = False


_DENIED: Final = _PathAccess(is_denied=True)
_ALLOWED: Final = _PathAccess(is_discoverable=True, is_readable=True)


class PathFilter:
    """Decides which paths a caller may see.

    A path is visible if the caller may list its folder, or has `read` from a policy rule that contains the path
    literally, without a wildcard. A `deny` takes precedence.

    KV secrets follow the rules of `sys/search`. A path whose route has no parameters is visible if the caller has any
    access to its mount.
    """

    def __init__(self, authorizer: Authorizer) -> None:
        """Set up the filter for one request."""
        self._authorizer = authorizer
        self._cache: dict[str, _PathAccess] = {}

    def is_visible(self, path: str) -> bool:
        """Return whether the caller may see a full API path that it did not supply itself."""
        return self._get_access(path).is_discoverable

    def is_supplied_path_visible(self, path: str) -> bool:
        """Return whether the caller may see a path that it supplied itself, for which `read` is enough."""
        access = self._get_access(path)
        return access.is_discoverable or access.is_readable

    def is_denied(self, path: str) -> bool:
        """Return whether a `deny` applies to a path, the listing of its folder, or the KV secret that it names."""
        return self._get_access(path).is_denied

    def _get_access(self, path: str) -> _PathAccess:
        if self._authorizer.is_root:
            return _ALLOWED
        access = self._cache.get(path)
        if access is None:
            if len(self._cache) >= CACHED_PATHS_MAX:
                self._cache.clear()
            access = self._cache[path] = self._check_path(path)
        return access

    def is_mount_visible(self, prefix: str) -> bool:
        """Return whether the caller may see a path prefix that reveals only the name of its mount."""
        route = self._authorizer.find_route(prefix)
        if route is None:
            return not prefix or self._authorizer.has_mount_access(prefix)
        is_singleton_mount = route.type.built_in_mount_only  # such as `sys/` or `cubbyhole/`
        return is_singleton_mount or self._authorizer.has_mount_access(route.mount.path)

    def _check_path(self, path: str) -> _PathAccess:
        authorizer = self._authorizer
        if is_object_denied(authorizer, path):
            return _DENIED
        target = authorizer.route(Operation.HELP, path.removesuffix("/"))
        if (route := target.route) is not None and is_kv_mount(route.mount):
            secret_filter, name = locate_secret(authorizer, route.mount, path)
            return _PathAccess(
                is_discoverable=secret_filter.check(name) is not Visibility.HIDDEN,
                is_readable=secret_filter.check_requested_secret(name) is Visibility.METADATA,
            )
        if route is not None and target.declaration is not None and not target.declaration.captures:
            return _PathAccess(is_discoverable=self.is_mount_visible(route.mount.path))
        is_readable = authorizer.decide(Operation.READ, path).allowed
        is_known = is_readable and authorizer.is_named_by_rule(Operation.READ, path)
        return _PathAccess(
            is_discoverable=is_known or authorizer.decide(Operation.LIST, get_folder(path)).allowed,
            is_readable=is_readable,
        )
