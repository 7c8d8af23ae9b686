"""Decide which API paths a caller may see in usage reports, which cover the requests of other callers too."""

from typing import Final, NamedTuple

from strongroom_node.core.components import Components
from strongroom_node.core.mounts.router import Route
from strongroom_node.engines.kv.catalog import VERSIONED_PREFIXES, is_kv_mount, is_versioned_mount
from strongroom_node.policy.acl import ACL
from strongroom_node.policy.visibility import SecretFilter, Visibility, get_folder, is_explicitly_denied
from strongroom_node.sdk.errors import NotFound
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

    def __init__(self, components: Components, acl: ACL) -> None:
        """Set up the filter for one request."""
        self._components, self._acl = components, acl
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
        if self._acl.is_root:
            return _ALLOWED
        access = self._cache.get(path)
        if access is None:
            if len(self._cache) >= CACHED_PATHS_MAX:
                self._cache.clear()
            access = self._cache[path] = self._check_path(path)
        return access

    def is_mount_visible(self, prefix: str) -> bool:
        """Return whether the caller may see a path prefix that reveals only the name of its mount."""
        route = self._find_route(prefix)
        if route is None:
            return not prefix or self._acl.has_mount_access(prefix)
        is_singleton_mount = route.type.built_in_mount_only  # such as `sys/` or `cubbyhole/`
        return is_singleton_mount or self._acl.has_mount_access(route.mount.path)

    def _find_route(self, path: str) -> Route | None:
        try:
            return self._components.router.find(path)
        except NotFound:  # the mount's plugin is not installed
            return None

    def _check_path(self, path: str) -> _PathAccess:
        route, acl = self._find_route(path), self._acl
        if is_explicitly_denied(acl, path) or (route is None and self._is_denied_as_unmounted_kv_secret(path)):
            return _DENIED
        if route is not None:
            mount, relative = route.mount, path[len(route.mount.path) :]
            if is_kv_mount(mount):
                is_versioned, (prefix, _, remainder) = is_versioned_mount(mount), relative.partition("/")
                name = remainder if is_versioned and prefix in VERSIONED_PREFIXES else relative
                return _check_secret(SecretFilter(acl, mount.path, is_versioned=is_versioned), name)
            match = route.match(relative.removesuffix("/"), Operation.HELP)
            if match is not None and not match[0].captures:
                return _PathAccess(is_discoverable=self.is_mount_visible(mount.path))
            if match is not None and (canonicalizer := route.find_canonicalizer(match[0])) is not None:
                acl, path = acl.with_canonical_names(canonicalizer), canonicalizer.canonicalize(path)
        folder = get_folder(path)
        if is_explicitly_denied(acl, path) or is_explicitly_denied(acl, folder):
            return _DENIED
        is_readable, permission = acl.check(Operation.READ, path).allowed, acl.find_permission(Operation.READ, path)
        is_readable_by_exact_rule = is_readable and permission is not None and permission.pattern.endswith(path)
        return _PathAccess(
            is_discoverable=is_readable_by_exact_rule or acl.check(Operation.LIST, folder).allowed,
            is_readable=is_readable,
        )

    def _is_denied_as_unmounted_kv_secret(self, path: str) -> bool:
        """Return whether a path outside of all mounts would be denied if it belonged to a disabled KV v2 mount."""
        for prefix in VERSIONED_PREFIXES:
            mount, separator, name = path.partition(f"/{prefix}/")
            if separator and SecretFilter(self._acl, mount + "/", is_versioned=True).is_denied(name):
                return True
        return False


def _check_secret(secret_filter: SecretFilter, name: str) -> _PathAccess:
    if secret_filter.is_denied(name):
        return _DENIED
    return _PathAccess(
        is_discoverable=secret_filter.check(name) is not Visibility.HIDDEN,
        is_readable=secret_filter.check_requested_secret(name) is Visibility.METADATA,
    )
