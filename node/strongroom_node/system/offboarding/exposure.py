"""Derive from a route's declaration what a request has left with its caller. No I/O."""

from typing import Final

from strongroom_node.auth import registry as auth_registry
from strongroom_node.core.mounts.router import Route
from strongroom_node.engines import registry as engine_registry
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Operation

EXPOSING_OPERATIONS: Final = frozenset({Operation.READ, Operation.CREATE, Operation.UPDATE, Operation.PATCH})
"""The other operations return only names, or nothing."""


def classify_request(route: Route, operation: Operation, relative_path: str) -> Exposure | None:
    """Return what one of `EXPOSING_OPERATIONS` leaves with its caller, or None if the mount has no such path."""
    match = route.match(relative_path, operation)
    if match is None:
        return None
    path, captures = match
    declared = path.read_exposure if operation is Operation.READ else path.write_exposure
    if declared is not None:
        return declared if isinstance(declared, Exposure) else declared(captures)
    # Only the built-in paths are tested for responses that contradict these defaults.
    is_harmless = path.unauthenticated or (operation is Operation.READ and not may_return_secret(path))
    return Exposure.NOTHING if is_harmless and is_built_in(route, path) else Exposure.UNKNOWN


def may_return_secret(path: Path) -> bool:
    """Return whether the declarations of a path's read, or of its write if it has no read, suggest a secret."""
    return path.side_effects or any(field.secret for field in path.response_fields.values())


def is_built_in(route: Route, path: Path) -> bool:
    """Return whether a path is not a plugin's. An external plugin may have the name of a built-in type."""
    names = auth_registry.BUILTIN if route.mount.is_auth else engine_registry.BUILTIN
    return route.type.built_in_mount_only or (route.type.name in names and path.resolve_declaration is None)
