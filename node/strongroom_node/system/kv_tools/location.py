"""The KV v2 secret or folder that a request to `sys/move` or `sys/undo` names, and the caller's access to it."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from strongroom_node.core.authorizer import Authorizer, Parameters
from strongroom_node.core.components import Components
from strongroom_node.engines.kv.catalog import VERSIONED_PREFIXES, is_kv_mount, is_versioned_mount, list_secret_names
from strongroom_node.engines.kv.engine import METADATA, KVEngine
from strongroom_node.engines.kv.upgrade import finish_upgrade
from strongroom_node.policy import capability
from strongroom_node.policy.visibility import SecretFilter
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.entry import KEY_BYTES_MAX

PATH_CHARACTERS_MAX: Final = 1024
"""Length limit of a path in a request. It exceeds the longest mount path plus the longest secret name."""

RATE_LIMITED_SECRETS_MAX: Final = 750
"""Secrets per transaction of a move or an undo in a namespace with a `rate`, which must not stall other tenants.

With their events, they block the event loop for about 60 ms.
"""

_LIST_PAGE_SIZE: Final = 256


@dataclass(frozen=True, slots=True)
class KVLocation:
    """A secret, or a folder if `name` is empty or ends with a slash. Names are relative to the engine's mount."""

    engine: KVEngine
    name: str

    @property
    def is_folder(self) -> bool:
        """Return whether this is a folder."""
        return not self.name or self.name.endswith("/")

    @property
    def path(self) -> str:
        """Return the path as the `kv` commands accept it, without `data/`."""
        return self.engine.mount.path + self.name

    def build_api_path(self, prefix: str, name: str) -> str:
        """Return the API path of a secret of this mount under a prefix such as `data`."""
        return f"{self.engine.mount.path}{prefix}/{name}"

    def contains(self, name: str) -> bool:
        """Return whether a name is this secret, or is below this folder."""
        return name.startswith(self.name) if self.is_folder else name == self.name

    def create_filter(self, authorizer: Authorizer) -> SecretFilter:
        """Create a filter for the secrets that a caller could find by listing this location."""
        return authorizer.create_secret_filter(
            self.engine.mount.path, is_versioned=True, start=self.name, require_listable_ancestors=True
        )

    def iter_names(self, after: str = "") -> Iterator[str]:
        """Yield the sorted names of the existing secrets at this location that follow `after`."""
        view = self.engine.view
        if not self.is_folder:
            if self.name > after and view.get_modify_index(METADATA + self.name):  # the last write's index; 0 if absent
                yield self.name
            return
        while names := list_secret_names(view, self.name, after, _LIST_PAGE_SIZE):
            yield from names
            after = names[-1]

    def build_not_found_message(self) -> str:
        """Return the error message for a missing secret, with hints about likely mistakes in the path."""
        hints = [] if self.is_folder else ["the path of a folder ends with a slash"]
        prefix, slash, name = self.name.partition("/")
        if slash and prefix in VERSIONED_PREFIXES:
            hints.append(f'specify the path without "{prefix}/": {self.engine.mount.path}{name}')
        return "; ".join([f"there is no secret at {self.path}", *hints])

    def validate_name_length(self, name: str) -> None:
        """Raise BadRequest if a name is too long for a secret of this mount."""
        if len((self.engine.view.prefix + METADATA + name).encode()) > KEY_BYTES_MAX:
            raise BadRequest(f"the path {self.engine.mount.path}{name} is too long")


class KVCaller:
    """The caller of a KV tool (`sys/move` or `sys/undo`). The caller's policies apply to each path that it accesses."""

    def __init__(self, request: Request, authorizer: Authorizer) -> None:
        self.request = request
        self.authorizer = authorizer

    def is_allowed(self, operation: Operation, path: str) -> bool:
        """Return whether the policies allow a request without parameters."""
        return self.authorizer.decide(operation, path).allowed

    def has_capability(self, operation: Operation, path: str) -> bool:
        """Return whether the policies grant an operation, whatever conditions or constraints they add."""
        decision = self.authorizer.decide(operation, path, Parameters.UNKNOWN)
        return decision.allowed or bool(decision.capability_bits & capability.REQUIRED[operation])

    def find_denial(self, operation: Operation, path: str) -> str | None:
        """Return why the policies forbid an operation, or None if they allow it with any parameters."""
        decision = self.authorizer.decide(operation, path, Parameters.UNKNOWN)
        if decision.allowed:
            return None
        if not decision.capability_bits & capability.REQUIRED[operation]:
            return f'the token lacks "{operation}" on {path}'
        if decision.control_groups or decision.mfa_methods:
            return f'the token\'s "{operation}" on {path} requires approval or MFA, which this tool cannot obtain'
        return f'the token\'s "{operation}" on {path} has constraints, which this tool cannot apply'

    def require(self, operation: Operation, path: str) -> None:
        """Raise PermissionDenied, naming the path, unless the policies allow an operation."""
        if (reason := self.find_denial(operation, path)) is not None:
            raise self.deny(reason)

    def deny(self, reason: str) -> PermissionDenied:
        """Mark the request as denied for the audit log, and return the error to raise."""
        self.request.is_allowed = False
        return PermissionDenied(f"permission denied: {reason}")


async def load_caller(components: Components, request: Request) -> KVCaller:
    """Return the caller of a request that has passed the policy check."""
    return KVCaller(request, await components.authorizers.load(request))


async def resolve_location(components: Components, caller: KVCaller, field: str) -> KVLocation:
    """Resolve the path in a field of the request. Raises BadRequest or PermissionDenied.

    A caller without access to a mount gets the same error whether or not the mount exists.
    """
    path: str = caller.request.get(field, "").removeprefix("/")
    if not path:
        raise BadRequest(f"{field} is required")
    if not path.isprintable() or {"", ".", ".."}.intersection(path.removesuffix("/").split("/")):
        raise BadRequest(f'{field} must not contain control characters, or segments that are empty, "." or ".."')
    route = components.router.find(path)
    if not caller.authorizer.has_mount_access(path.removesuffix("/") + "/" if route is None else route.mount.path):
        raise caller.deny(f"the token has no access to {path}")
    if route is None or route.mount.tainted or not is_kv_mount(route.mount):
        raise BadRequest(f"{path} is not in a KV mount")
    if not is_versioned_mount(route.mount) or not isinstance(route.engine, KVEngine):
        raise BadRequest(f"{route.mount.path} is KV version 1; upgrade it first with `kv enable-versioning`")
    if not route.engine.is_upgraded:
        await finish_upgrade(route.engine)
    location = KVLocation(route.engine, path[len(route.mount.path) :])
    location.validate_name_length(location.name)
    return location
