"""Decide whether a `deny` of the caller hides an object that a report or an event would name.

See docs/design/access.md#what-a-tool-may-do.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.dependencies import DescendantAccess
from strongroom_node.engines.kv.catalog import VERSIONED_PREFIXES, is_kv_mount, is_versioned_mount
from strongroom_node.policy.visibility import SecretFilter, get_folder
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import Operation, Request


def is_object_denied(authorizer: Authorizer, path: str) -> bool:
    """Return whether a `deny` applies to a path, the listing of its folder, or the KV secret that it names."""
    if not authorizer.has_denials:
        return False
    operation = Operation.LIST if path.endswith("/") else Operation.READ
    if authorizer.is_denied(operation, path):
        return True
    target = authorizer.route(Operation.HELP, path.removesuffix("/"))
    if target.route is None:
        if _is_denied_as_unmounted_kv_secret(authorizer, path):
            return True
    elif is_kv_mount(target.route.mount):
        secret_filter, name = locate_secret(authorizer, target.route.mount, path)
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


def locate_secret(authorizer: Authorizer, mount: Mount, path: str) -> tuple[SecretFilter, str]:
    """Return the filter of a KV mount, and the name of the secret in one of its API paths."""
    relative, is_versioned = path[len(mount.path) :], is_versioned_mount(mount)
    prefix, _, remainder = relative.partition("/")
    name = remainder if is_versioned and prefix in VERSIONED_PREFIXES else relative
    return authorizer.create_secret_filter(mount.path, is_versioned=is_versioned), name


async def find_denied_paths(descendants: DescendantAccess, request: Request, paths: Iterable[str]) -> set[str]:
    """Return the paths that a `deny` of the caller covers. They may lead into descendant namespaces.

    Each is checked in its namespace, where a group may add policies to the caller's.
    """
    by_namespace: dict[str, dict[str, str]] = {}
    async for path in iter_time_sliced(paths):
        namespace_id, relative = descendants.locate(path)
        by_namespace.setdefault(namespace_id, {})[path] = relative
    denied_paths: set[str] = set()
    for namespace_id, relative_paths in by_namespace.items():
        denied_paths.update(relative_paths)  # fail closed if the namespace is deleted during the request
        with suppress(NotFound), descendants.keep_open(namespace_id) as components:
            authorizer = await components.authorizers.load_in_subtree(request.auth, request.identity_policies)
            async for path, relative in iter_time_sliced(relative_paths.items()):
                if not is_object_denied(authorizer, relative):
                    denied_paths.remove(path)
        await asyncio.sleep(0)  # opening a namespace takes a millisecond
    return denied_paths
