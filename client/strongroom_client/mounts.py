"""Detection of a path's mount, and the API paths of KV version 2."""

import asyncio
from collections.abc import Iterator
from itertools import accumulate
from typing import Final, NamedTuple, Protocol
from weakref import WeakValueDictionary

from strongroom_client.common.clock import Clock
from strongroom_client.errors import RequestRejected
from strongroom_client.response import Response

CACHE_TTL_SECONDS: Final = 300.0
"""The TTL of a cached mount. An upgrade from KV v1 may go undetected this long, unless `invalidate` is called."""

_KV2_PREFIXES: Final = ("data/", "metadata/", "subkeys/")


class Mount(NamedTuple):
    """A secrets engine's mount. `path` ends in a slash; it and `type` are empty if the server did not reveal them."""

    path: str = ""
    type: str = ""
    is_kv2: bool = False

    def to_data_path(self, path: str) -> str:
        """Return the API path of a secret: on KV version 2, `secret/app` becomes `secret/data/app`.

        As in Vault's templates, a path that already has `data/`, `metadata/` or `subkeys/` is left unchanged.
        """
        path = path.strip("/")
        relative_path = path[len(self.path) :]
        if not self.is_kv2 or relative_path.startswith(_KV2_PREFIXES):
            return path
        return f"{self.path}data/{relative_path}".rstrip("/")

    def to_list_path(self, path: str) -> str:
        """Return the API path of a listing, with a trailing slash: `secret/team` becomes `secret/metadata/team/`."""
        path = path.strip("/") + "/"
        relative_path = path[len(self.path) :]
        return (
            f"{self.path}metadata/{relative_path}"
            if self.is_kv2 and not relative_path.startswith("metadata/")
            else path
        )

    def is_versioned(self, api_path: str) -> bool:
        """Return whether an API path holds a versioned secret, whose values are nested below `data`."""
        return self.is_kv2 and api_path.startswith(f"{self.path}data/")


class Requester(Protocol):
    """The part of a session that looks up mounts."""

    clock: Clock

    async def request(self, method: str, path: str) -> Response:
        """Send a request to a path below `/v1/`, and return the successful response."""
        ...


class _SharedLookup:
    """One lookup for the concurrent callers whose paths have a common prefix. After a failure, the next one retries."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.is_complete = False


class MountCache:
    """The mounts that a client has used."""

    def __init__(self, session: Requester) -> None:
        self._session = session
        self._mounts: dict[str, tuple[Mount, float]] = {}
        self._lookups: WeakValueDictionary[str, _SharedLookup] = WeakValueDictionary()

    async def resolve(self, path: str) -> Mount:
        """Return the mount of a path. Raises RequestRejected if the server is unavailable.

        If the token has no access to the mount, or it does not exist, return an empty Mount. The request to the path
        itself then reports the error.
        """
        path = path.strip("/")
        if (mount := self.get_cached(path)) is not None:
            return mount
        # Paths with a common prefix may be in one mount, so they share a lookup. Those that it does not cover are
        # grouped again by a longer prefix, and different groups do not wait for each other.
        for prefix in _iter_prefixes(path):
            lookup = self._lookups.setdefault(prefix, _SharedLookup())
            async with lookup.lock:
                if (mount := self.get_cached(path)) is not None:
                    return mount
                if not lookup.is_complete:
                    mount = await self._fetch(path)
                    lookup.is_complete = True
                    return mount
        return await self._fetch(path)

    def get_cached(self, path: str) -> Mount | None:
        """Return the mount of a path if it is cached."""
        for prefix in _iter_prefixes(path):
            if prefix in self._mounts:
                mount, expires_at = self._mounts[prefix]
                if self._session.clock.monotonic() < expires_at:
                    return mount
        return None

    def invalidate(self, path: str) -> None:
        """Evict the mount of a path, after a response suggests that it was replaced or upgraded."""
        if (mount := self.get_cached(path)) is not None:
            del self._mounts[mount.path]

    async def _fetch(self, path: str) -> Mount:
        try:
            data = (await self._session.request("GET", f"sys/internal/ui/mounts/{path}")).data()
        except RequestRejected as error:
            if error.is_transient:
                raise
            return Mount()
        mount_path, options = str(data.get("path") or ""), data.get("options")
        start = f"/{path}/".find(f"/{mount_path}")  # after the namespace, if the path starts with one
        if not mount_path or start < 0:
            return Mount()
        kind = str(data.get("type") or "")
        is_kv2 = kind in {"kv", "generic"} and isinstance(options, dict) and str(options.get("version")) == "2"
        mount = Mount(path[:start] + mount_path, kind, is_kv2)
        self._mounts[mount.path] = (mount, self._session.clock.monotonic() + CACHE_TTL_SECONDS)
        return mount


def _iter_prefixes(path: str) -> Iterator[str]:
    """Yield the paths that a mount of `path` can have, shortest first: `a/` and `a/b/` for `a/b`."""
    return accumulate(f"{segment}/" for segment in path.strip("/").split("/"))
