"""Choose the paths of mounts and namespaces where the snapshot's and the current ones conflict. No I/O."""

from collections.abc import Iterable, Mapping
from itertools import accumulate
from typing import Final

RESTORED_SUFFIX: Final = "-restored"
LATER_SUFFIX: Final = "-later"

_AUTH_PREFIX: Final = "auth/"


class PathClaims:
    """The paths of one namespace's mounts and children, of which none may lie below another. Each ends with a slash."""

    def __init__(self, paths: Iterable[str]) -> None:
        self._paths: set[str] = set()
        self._directories: set[str] = set()
        for path in paths:
            self._add(path)

    def claim(self, wanted: Mapping[str, str], suffix: str) -> dict[str, str]:
        """Give each key its wanted path. If that is taken, its first segment gets `suffix` until the path is free."""
        paths = {}
        for key, wanted_path in sorted(wanted.items(), key=lambda item: (self._is_taken(item[1]), item[1])):
            path = wanted_path
            start = _AUTH_PREFIX if path.startswith(_AUTH_PREFIX) else ""
            while self._is_taken(path):
                path = start + path.removeprefix(start).replace("/", f"{suffix}/", 1)
            self._add(path)
            paths[key] = path
        return paths

    def _is_taken(self, path: str) -> bool:
        return path in self._directories or not self._paths.isdisjoint(_list_directories(path))

    def _add(self, path: str) -> None:
        self._paths.add(path)
        self._directories.update(_list_directories(path))


def _list_directories(path: str) -> list[str]:
    return list(accumulate(f"{segment}/" for segment in path.split("/")[:-1]))
