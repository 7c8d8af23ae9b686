"""Find the secrets that were moved since the time of an undo.

`sys/undo` only names them. A move can make a secret readable for others, so moving one back needs `sys/move`.
"""

from collections.abc import Iterator
from typing import Final

from strongroom_node.core.components import Components
from strongroom_node.engines.kv.catalog import has_secret, is_versioned_mount, read_secret_metadata
from strongroom_node.engines.kv.move_journal import iter_moves
from strongroom_node.policy.visibility import SecretFilter, Visibility
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.request import Operation
from strongroom_node.system.kv_tools.location import KVCaller, KVLocation

MOVES_LISTED_MAX: Final = 1000


class UndoMoveSearch:
    """Collects the secrets that were moved to, from or within a location, if the caller may see both of their paths."""

    def __init__(self, components: Components, caller: KVCaller, location: KVLocation) -> None:
        self.moves: list[dict[str, str]] = []
        self.count = 0
        self._components = components
        self._caller = caller
        self._location = location
        self._filters: dict[str, SecretFilter] = {}

    def scan(self, time: int) -> Iterator[None]:
        """Replay the moves after a time in microseconds, one per step, and then check each secret's latest path."""
        original_paths: dict[tuple[str, int], str] = {}
        for source, target, created in iter_moves(self._location.engine, time):
            yield
            if created <= time:
                original_paths[target, created] = original_paths.pop((source, created), source)
        for (path, created), original_path in original_paths.items():
            yield
            if path == original_path or not (self._is_selected(path) or self._is_selected(original_path)):
                continue
            if self._has_secret(path, created) and self._is_visible(original_path) and self._is_visible(path):
                self.count += 1
                if self.count <= MOVES_LISTED_MAX:
                    self.moves.append({"path": path, "original_path": original_path})

    def _is_selected(self, path: str) -> bool:
        return path.startswith(self._location.path) if self._location.is_folder else path == self._location.path

    def _find_mount(self, path: str) -> Mount | None:
        route = self._components.router.find(path)
        return route.mount if route is not None and is_versioned_mount(route.mount) else None

    def _is_visible(self, path: str) -> bool:
        """Return whether the caller may read a path, and has named it or could find it in a listing."""
        if (mount := self._find_mount(path)) is None:
            return False
        name = path.removeprefix(mount.path)
        if self._caller.find_denial(Operation.READ, f"{mount.path}data/{name}") is not None:
            return False
        if mount.path not in self._filters:
            self._filters[mount.path] = self._caller.authorizer.create_secret_filter(mount.path, is_versioned=True)
        return path == self._location.path or self._filters[mount.path].check(name) is not Visibility.HIDDEN

    def _has_secret(self, path: str, created: int) -> bool:
        if (mount := self._find_mount(path)) is None:
            return False
        view = self._components.scope.view(mount.storage_prefix)
        name = path.removeprefix(mount.path)
        secret = read_secret_metadata(view, name) if has_secret(view, name) else None
        return secret is not None and secret.created == created
