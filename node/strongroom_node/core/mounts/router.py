"""Routes a path to its mount and engine."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from strongroom_node.core.mounts.engine_cleanup import close_in_background
from strongroom_node.core.mounts.table import MountTable, build_no_route_error
from strongroom_node.core.mounts.unavailable import UNAVAILABLE_TYPE, UnavailableEngine
from strongroom_node.sdk.concurrency.background import BackgroundTasks
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.engine import Engine, EngineType, SecretType
from strongroom_node.sdk.errors import RequestError, Sealed
from strongroom_node.sdk.internal.caching_engine import CachingEngine
from strongroom_node.sdk.internal.named_paths import NamedPath, index_named_paths
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.canonical import PathCanonicalizer
from strongroom_node.sdk.path import Path, PathTable, Where
from strongroom_node.sdk.request import LISTS, Operation
from strongroom_node.tokens.ttl import TTLLimits
from strongroom_storage.errors import StorageError

EngineFactory = Callable[[Mount], tuple[EngineType, Engine]]
PathTables = dict[int, tuple[PathTable, Mapping[int, NamedPath]]]
"""Compiled path declarations, by the `id` of their tuple. All namespaces share them."""

_WRITE_OPERATIONS = frozenset({Operation.CREATE, Operation.UPDATE, Operation.PATCH})


def trim_trailing_slash(path: str, operation: Operation) -> str:
    """Apply the mount setting `trim_request_trailing_slashes`, which covers only writes, as in Vault."""
    return path.removesuffix("/") if operation in _WRITE_OPERATIONS else path


@dataclass(slots=True)
class Route:
    """A mount with its live engine."""

    mount: Mount
    type: EngineType
    engine: Engine
    table: PathTable
    canonicalizable_paths: Mapping[int, NamedPath] = field(default_factory=dict)
    """The paths that capture a name that must be canonicalized, such as a case-insensitive username, by `id(path)`."""
    needs_hold_check: bool = False
    """Whether the engine has external systems, or the cluster was on hold when the route was created.

    A hold starts only with a new state, which closes every route. Other routes thus never pay for a check.
    """

    def match(self, relative_path: str, operation: Operation) -> tuple[Path, dict[str, str]] | None:
        """Find the declaration of a path below the mount, and the fields that the path captures."""
        if self.mount.config.trim_request_trailing_slashes:
            relative_path = trim_trailing_slash(relative_path, operation)
        return self.table.match(relative_path, operation)

    def canonicalize_path(self, path: str) -> str:
        """Return the canonical path that a request for this path has after routing."""
        matched = self.match(path[len(self.mount.path) :], Operation.HELP)
        canonicalizable_path = None if matched is None else self.canonicalizable_paths.get(id(matched[0]))
        if matched is None or canonicalizable_path is None:
            return path
        return self.mount.path + canonicalizable_path.build_path(canonicalizable_path.read(matched[1]))

    def canonicalize_captures(
        self, named_path: NamedPath, captures: dict[str, str], operation: Operation
    ) -> tuple[str, dict[str, str]]:
        """Return the full path and the URL captures of a request, with the name in its canonical form."""
        captures = named_path.read(captures)
        path = self.mount.path + named_path.build_path(captures)
        return path + "/" if operation in LISTS and not path.endswith("/") else path, captures

    def find_canonicalizer(self, path: Path) -> PathCanonicalizer | None:
        """Return the canonicalizer of a declared path, or None if its names are compared exactly."""
        canonicalizable_path = self.canonicalizable_paths.get(id(path))
        return (
            None
            if canonicalizable_path is None or self.engine.has_case_sensitive_names
            else canonicalizable_path.spelling.with_mount(self.mount.path)
        )

    def select_node(self, full_path: str, operation: Operation) -> Where:
        """Return which node should handle a request, based on this node's state."""
        match = self.match(full_path[len(self.mount.path) :], operation)
        if match is None:
            return Where.DEFAULT
        path, captures = match
        if path.predict_write is None:
            return path.where
        canonicalizable_path = self.canonicalizable_paths.get(id(path))
        try:
            will_write = path.predict_write(
                self.engine, captures if canonicalizable_path is None else canonicalizable_path.read(captures)
            )
        except StorageError:
            return path.where  # the handler will hit the same error, after authorization
        return Where.DEFAULT if will_write else path.where

    def is_replayable(self, full_path: str, operation: Operation) -> bool:
        """Return whether a write's response can be rebuilt if it committed, and the write retried if it did not."""
        match = self.match(full_path[len(self.mount.path) :], operation)
        return match is not None and match[0].rebuild_response is not None

    def get_secret_type(self, kind: str) -> SecretType | None:
        """Return the declared secret type with this name, or None."""
        return next((secret for secret in self.type.secrets if secret.name == kind), None)


class Router:
    """Routes by mount path. Mounts never nest, so the first prefix that is a mount is the only one.

    An engine is created when its mount is first used. When the mount's entry changes, the engine is closed and
    recreated, which is safe because engines keep no essential state in memory.
    """

    def __init__(
        self,
        mounts: MountTable,
        create_engine: EngineFactory,
        tables: PathTables,
        close_tasks: BackgroundTasks,
        is_on_hold: Callable[[], bool],
    ) -> None:
        """Create the router. Routes are built on first use, and `close_tasks` owns the tasks that close engines."""
        self._mounts = mounts
        self._create_engine = create_engine
        self._is_on_hold = is_on_hold
        self._loaded_mounts: dict[str, Mount] | None = None
        self._longest_path_length = 0
        """The length of the longest mount path, which bounds the prefix search."""
        self.on_all_closed: list[Callable[[], None]] = []
        """Callbacks that release what the engines share, whenever every engine is closed."""
        self._routes: dict[str, Route] = {}
        self._tables = tables
        self._close_tasks = close_tasks
        self._is_closed = False

    def find(self, path: str) -> Route | None:
        """Return the route whose mount path is a prefix of `path`, or equals it without the trailing slash.

        A mount whose engine cannot be created gets an `UnavailableEngine`, so that it fails only its own requests.
        """
        mounts = self._mounts.all()
        if mounts is not self._loaded_mounts:
            self._sync_routes(mounts)
        slash_index = path.find("/", 0, self._longest_path_length)
        while slash_index >= 0:
            prefix = path[: slash_index + 1]
            route = self._routes.get(prefix)
            if route is not None:
                return route
            if prefix in mounts:
                return self._create_route(mounts[prefix])
            slash_index = path.find("/", slash_index + 1, self._longest_path_length)
        with_slash = path + "/"
        return self._create_route(mounts[with_slash]) if with_slash in mounts else None

    def find_built_in_declaration(self, path: str, operation: Operation) -> Path | None:
        """Return the declaration of a path below `sys/` or `auth/token/`, or None.

        Only these two mounts' declarations are needed before a request is passed to its namespace's pipeline. Every
        namespace has both mounts.
        """
        route = self.find(path) if path.startswith(("sys/", "auth/token/")) else None
        matched = None if route is None else route.match(path[len(route.mount.path) :], operation)
        return None if matched is None else matched[0]

    def list_caller_info_paths(self) -> frozenset[str]:
        """Return the `sys/` paths that return data only about the caller; see `Path.describes_caller`."""
        route = self.find("sys/")
        paths = () if route is None else route.table.paths
        return frozenset(f"sys/{path.pattern}" for path in paths if path.describes_caller)

    def find_canonicalizer(self, path: str) -> PathCanonicalizer | None:
        """Return `Route.find_canonicalizer` for a full path, outside of a request."""
        route = self.find(path)
        if route is None or not route.canonicalizable_paths:
            return None
        matched = route.match(path[len(route.mount.path) :], Operation.HELP)
        return None if matched is None else route.find_canonicalizer(matched[0])

    def get_mount_ttl_limits(self, path: str) -> TTLLimits:
        """Return the lease limits of the mount that serves a path, or the server's limits if there is none."""
        route = self.find(path)
        return self._mounts.default_limits if route is None else self._mounts.get_mount_ttl_limits(route.mount)

    def get_route(self, mount: Mount) -> Route:
        """Return a mount's current route, even if the mount is tainted, because its leases must still be revoked.

        Raises NotFound if the mount is gone, because a route created for it now would serve requests again. Raises
        RequestError if its engine cannot be created.
        """
        route = self.find(mount.path)
        if route is None or route.mount.accessor != mount.accessor:
            raise build_no_route_error(mount.path)
        if isinstance(route.engine, UnavailableEngine):
            raise route.engine.get_start_error()
        return route

    def iter_routes(self) -> Iterator[Route]:
        """Yield the routes of all mounts, skipping those whose plugin is missing so that the rest are listed."""
        for mount in tuple(self._mounts.all().values()):
            try:
                route = self.get_route(mount)
            except RequestError:
                continue
            yield route

    async def load_all_engines(self) -> None:
        """Create the engines of all mounts. Unlike `iter_routes`, yield to the event loop after each new engine."""
        open_count = len(self._routes)
        async for _ in iter_time_sliced(self.iter_routes(), cost=0.2):
            if len(self._routes) != open_count:
                open_count = len(self._routes)
                await asyncio.sleep(0)

    def refresh(self) -> None:
        """Close the engines of changed or deleted mounts now, instead of at the next request."""
        self._sync_routes(self._mounts.all())

    def sweep(self) -> None:
        """Close the engines of changed or deleted mounts, and sweep the caches of the others."""
        self.refresh()
        for route in self._routes.values():
            if isinstance(route.engine, CachingEngine):
                route.engine.sweep_caches()

    def close_engines(self, paths: Iterable[str] | None = None) -> None:
        """Close the engines of the mounts at `paths`, or every engine. Each is recreated on its next use."""
        for path in tuple(self._routes) if paths is None else paths:
            if (route := self._routes.pop(path, None)) is not None:
                close_in_background(route.engine, path, self._close_tasks)
        if paths is None:
            for callback in self.on_all_closed:
                callback()

    async def close(self) -> None:
        """Close every engine and create none until `reopen`. In the meantime, routing raises Sealed."""
        self.start_closing()
        await self._close_tasks.join()

    def start_closing(self) -> None:
        """Close like `close`, without waiting for the engines."""
        self._is_closed = True
        self.close_engines()

    def reopen(self) -> None:
        """Allow engines to be created again."""
        self._is_closed = False

    def _sync_routes(self, mounts: dict[str, Mount]) -> None:
        for path, route in list(self._routes.items()):
            if mounts.get(path) != route.mount:
                del self._routes[path]
                close_in_background(route.engine, path, self._close_tasks)
        self._loaded_mounts, self._longest_path_length = mounts, max(map(len, mounts), default=0)

    def _create_route(self, mount: Mount) -> Route:
        if self._is_closed:
            raise Sealed
        try:
            engine_type, engine = self._create_engine(mount)
        except RequestError as error:
            engine_type, engine = UNAVAILABLE_TYPE, UnavailableEngine(error)
        paths = engine_type.paths_for(mount) if engine_type.paths_for is not None else engine_type.paths
        path_table = self._tables.get(id(paths))
        if path_table is None or path_table[0].paths is not paths:
            path_table = self._tables[id(paths)] = PathTable(paths), index_named_paths(paths)
        route = Route(
            mount=mount, type=engine_type, engine=engine, table=path_table[0], canonicalizable_paths=path_table[1]
        )
        route.needs_hold_check = engine_type.has_external_systems or self._is_on_hold()
        if engine_type is not UNAVAILABLE_TYPE:  # otherwise the next use tries again
            self._routes[mount.path] = route
        return route
