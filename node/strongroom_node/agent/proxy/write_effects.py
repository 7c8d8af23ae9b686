"""Which static secrets a write through the proxy affects, before any watch can report it. No I/O."""

import re
from typing import Final, NamedTuple

from strongroom_client.response import Body
from strongroom_node.agent.proxy.eviction import find_revocation
from strongroom_node.agent.proxy.messages import ProxyRequest

_ACCESS_PATHS: Final = re.compile(
    r"/(sys/(polic|namespaces|mounts|auth|remount|offboard|storage/raft/snapshot(-force)?$|(leases/)?revoke)"
    r"|identity/(entity|group|scim)|auth/token/revoke)"
)
"""Writes that can change any token's access to any secret."""

_AVAILABILITY_PATHS: Final = re.compile(r"/sys/(seal|storage)")
_SUBTREE_PATH: Final = re.compile(r"(.*?/)sys/(?:mounts|namespaces(?:/api-lock/lock)?)/(.*)")
_KV2_SEGMENTS: Final = frozenset({"data", "delete", "destroy", "metadata", "subkeys", "undelete"})


def join_path(namespace: str, path: str) -> str:
    """Return a path from the root namespace, with a slash at both ends."""
    return "/".join(["", *filter(None, f"{namespace}/{path}".split("/")), ""])


class SecretLocation(NamedTuple):
    """The forms of a path that writes are compared by. An entry computes them once, and not for each write."""

    full_path: str
    mount_prefix: str
    """The namespace and the path's first segment, which belongs to either a mount path or a child namespace."""
    secret_name: list[str]
    """The segments that all API paths of one secret share, wherever its mount ends."""


def locate_secret(namespace: str, path: str) -> SecretLocation:
    """Return the location of an API path in a namespace."""
    full_path = join_path(namespace, path)
    secret_name = [segment for segment in full_path.split("/") if segment not in _KV2_SEGMENTS]
    return SecretLocation(full_path, join_path(namespace, path.partition("/")[0]), secret_name)


class WriteEffects:
    """The effects of one write. `token_details` is the data of a lookup of the token that has cached a secret."""

    def __init__(self, request: ProxyRequest) -> None:
        self._path, self._mount_prefix, self._secret_name = locate_secret(request.namespace, request.api_path)
        self._changes_access = _ACCESS_PATHS.search(request.path) is not None
        self._affects_all = self._changes_access or _AVAILABILITY_PATHS.search(request.path) is not None
        self._revocation = find_revocation(request)
        self._subtree = _SUBTREE_PATH.fullmatch(self._path)

    def may_affect(self, location: SecretLocation) -> bool:
        """Return whether the next read of a path must go to the server, so that a client reads its own writes."""
        prefix = location.mount_prefix
        return self._affects_all or prefix.startswith(self._mount_prefix) or self._mount_prefix.startswith(prefix)

    def may_end_access(self, token_details: Body) -> bool:
        """Return whether a token can lose access although the write does not name it."""
        if self._revocation is not None:
            if self._revocation.kind in {"token", "token_accessor"}:
                return not token_details.get("orphan")
            if self._revocation.kind == "lease":
                return "auth/" in self._revocation.value
        return self._changes_access

    def names_token(self, token_details: Body) -> bool:
        """Return whether the write names a token's accessor, its entity, or one of its policies."""
        if self._revocation is not None and self._revocation.kind == "token_accessor":
            return self._revocation.value == token_details.get("accessor")
        name = self._path.split("/")[-2]
        if "/sys/polic" in self._path:
            return any(name.lower() in (token_details.get(key) or ()) for key in ("policies", "identity_policies"))
        return self._changes_access and name == token_details.get("entity_id")

    def names_path(self, location: SecretLocation) -> bool:
        """Return whether the write names a secret, its mount, or one of its namespaces."""
        if self._subtree is not None and location.full_path.startswith(self._subtree[1] + self._subtree[2]):
            return True
        return location.secret_name == self._secret_name
