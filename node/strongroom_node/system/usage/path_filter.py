"""Decide which API paths a caller may see in usage reports, which cover the requests of other callers too."""

from typing import Final, NamedTuple

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.engines.kv.catalog import VERSIONED_PREFIXES, is_kv_mount, is_versioned_mount
from strongroom_node.policy.visibility import SecretFilter, Visibility, get_folder
from strongroom_node.sdk.mount import Mount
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
            secret_filter, name = _locate_secret(authorizer, route.mount, path)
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


def is_object_denied(authorizer: Authorizer, path: str) -> bool:
    """Return whether a `deny` applies to a path, the listing of its folder, or the KV secret that it names."""
    if authorizer.is_root:
        return False
    operation = Operation.LIST if path.endswith("/") else Operation.READ
    if authorizer.is_denied(operation, path):
        return True
    target = authorizer.route(Operation.HELP, path.removesuffix("/"))
    if target.route is None:
        if _is_denied_as_unmounted_kv_secret(authorizer, path):
            return True
    elif is_kv_mount(target.route.mount):
        secret_filter, name = _locate_secret(authorizer, target.route.mount, path)
        return secret_filter.is_denied(name)
    elif target.declaration is not None and not target.declaration.captures:
        return False  # the path has no name that a listing could reveal
    return authorizer.is_denied(Operation.LIST, get_folder(path))


def _is_denied_as_unmounted_kv_secret(authorizer: Authorizer, path: str) -> bool:
    """Return whether a path outside of all mounts would be denied if it belonged to a disabled KV v2 mount."""
    for prefix in VERSIONED_PREFIXES:
        mount, separator, name = path.partition(f"/{prefix}/")
        if separator and authorizer.create_secret_filter(mount + "/", is_versioned=True).is_denied(name):
            return True
    return False


def _locate_secret(authorizer: Authorizer, mount: Mount, path: str) -> tuple[SecretFilter, str]:
    """Return the filter of a KV mount, and the name of the secret in one of its API paths."""
    relative, is_versioned = path[len(mount.path) :], is_versioned_mount(mount)
    prefix, _, remainder = relative.partition("/")
    name = remainder if is_versioned and prefix in VERSIONED_PREFIXES else relative
    return authorizer.create_secret_filter(mount.path, is_versioned=is_versioned), name
