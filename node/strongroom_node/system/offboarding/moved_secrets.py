"""Find the other paths of a namespace's KV v2 secrets that a person has seen.

`sys/move` does not store the source path. A copy is recognized by the creation time that it shares with its original.
For a secret that is gone, the candidates are those that existed at the person's request and were moved after it.
"""

import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Final

from strongroom_node.core.denied_objects import locate_secret
from strongroom_node.engines.kv.catalog import has_secret, is_versioned_mount, read_secret_metadata
from strongroom_node.engines.kv.engine import METADATA
from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.policy.visibility import Visibility
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS
from strongroom_node.system.offboarding.access import Access

_CANDIDATES_MAX: Final = 5
"""More candidates for one secret would bury the certain rows. Its old path is in the report either way."""


@dataclass(frozen=True, slots=True)
class MovedSecret:
    """A secret that has, or may have, the history of `source` up to `known_until`. Times are Unix seconds."""

    mount: Mount
    path: str
    source: str
    last_time: int
    known_until: int
    is_certain: bool


@dataclass(frozen=True, slots=True)
class _StoredSecret:
    mount: Mount
    name: str
    created_micros: int
    arrival_time: int

    @property
    def path(self) -> str:
        return f"{self.mount.path}data/{self.name}"


class MoveSearch:
    """Scans the metadata that the caller may list and read. `deadline` is a monotonic time."""

    def __init__(self, access: Access, deadline: float) -> None:
        self._access = access
        self._deadline = deadline
        self._seen_by_creation: dict[int, list[tuple[_StoredSecret, int]]] = {}
        self._gone: list[tuple[str, int]] = []
        self._unmounted_by_name: dict[str, tuple[str, int]] = {}

    def add_request(self, path: str, last_time: int) -> None:
        """Search for the secret of a request. The paths of other engines are ignored."""
        access = self._access
        route = access.authorizer.find_route(path)
        if route is None:
            if name := path.partition("/data/")[2]:
                self._unmounted_by_name[name] = (path, last_time)
        elif is_versioned_mount(route.mount) and access.components.usage.resolve_secret(path):
            secret_filter, name = locate_secret(access.authorizer, route.mount, path)
            if secret_filter.check_requested_secret(name) is not Visibility.METADATA:
                return
            secret = self._read(route.mount, name)
            if secret is None or max(secret.created_micros // MICROSECONDS, secret.arrival_time) > last_time:
                self._gone.append((path, last_time))
            else:
                self._seen_by_creation.setdefault(secret.created_micros, []).append((secret, last_time))

    async def iter_matches(self) -> AsyncIterator[MovedSecret]:
        """Yield the copies and candidates, some of them repeatedly. Raises TimeoutError at the deadline."""
        if self._access.is_locked() or not (self._seen_by_creation or self._gone or self._unmounted_by_name):
            return
        arrivals_by_suffix: dict[str, list[_StoredSecret]] = {}
        async for secret in self._iter_secrets():
            for seen, last_time in self._seen_by_creation.get(secret.created_micros, ()):
                if seen != secret and (copy_time := max(secret.arrival_time, seen.arrival_time)):
                    known_until = min(last_time, copy_time)
                    yield MovedSecret(secret.mount, secret.path, seen.path, last_time, known_until, is_certain=True)
            source, last_time = self._unmounted_by_name.get(secret.name, ("", 0))
            if source and secret.created_micros // MICROSECONDS <= last_time:
                yield MovedSecret(secret.mount, secret.path, source, last_time, last_time, is_certain=False)
            for suffix in _list_suffixes(secret.name) if self._gone and secret.arrival_time else ():
                arrivals_by_suffix.setdefault(suffix, []).append(secret)
        async for source, last_time in iter_time_sliced(self._gone):
            self._check_deadline()
            for secret in _select_candidates(arrivals_by_suffix, source, last_time):
                yield MovedSecret(secret.mount, secret.path, source, last_time, last_time, is_certain=False)

    async def _iter_secrets(self) -> AsyncIterator[_StoredSecret]:
        components = self._access.components
        for mount in list(filter(is_versioned_mount, components.mounts.all().values())):
            secret_filter = self._access.authorizer.create_secret_filter(mount.path, is_versioned=True)
            view = components.scope.view(mount.storage_prefix)
            async for names in iter_key_pages(view, METADATA, FOREGROUND_DELAY_FACTOR):
                self._check_deadline()
                for name in names:
                    if secret_filter.check(name) is Visibility.METADATA and (secret := self._read(mount, name)):
                        yield secret

    def _read(self, mount: Mount, name: str) -> _StoredSecret | None:
        view = self._access.components.scope.view(mount.storage_prefix)
        secret = read_secret_metadata(view, name) if has_secret(view, name) else None
        if secret is None:
            return None
        return _StoredSecret(mount, name, secret.created, secret.at_path_since // MICROSECONDS)

    def _check_deadline(self) -> None:
        if time.monotonic() >= self._deadline:
            raise TimeoutError


def _list_suffixes(path: str) -> list[str]:
    """Return a path's last three, two, one and zero segments."""
    segments = path.split("/")[-3:]
    return ["/".join(segments[start:]) for start in range(len(segments) + 1)]


def _select_candidates(
    arrivals_by_suffix: dict[str, list[_StoredSecret]], source: str, last_time: int
) -> list[_StoredSecret]:
    """Return the candidates whose names end most like the source, because a folder's secrets keep their names."""
    for suffix in _list_suffixes(source):
        candidates = [
            secret
            for secret in arrivals_by_suffix.get(suffix, ())
            if secret.created_micros // MICROSECONDS <= last_time <= secret.arrival_time
        ]
        if candidates:
            return candidates if len(candidates) <= _CANDIDATES_MAX else []
    return []
