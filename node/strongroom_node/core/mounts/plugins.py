"""The mountable types: built-in ones, those of installed packages, and external plugins."""

from collections.abc import Container, Mapping
from importlib.metadata import EntryPoint

from strongroom_node.auth import registry as auth_registry
from strongroom_node.core.mounts.system_view import EngineServices, MountSystemView
from strongroom_node.engines import registry as engine_registry
from strongroom_node.plugin_host.backend.declaration import build_external_engine_type
from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.sdk.engine import Engine, EngineType, MountContext
from strongroom_node.sdk.errors import BadRequest, Internal, RequestError
from strongroom_node.sdk.internal.entry_points import AUTH_METHODS, ENGINES, PluginBroken, find_plugins, load_plugin
from strongroom_node.sdk.mount import Mount
from strongroom_storage.errors import StorageError
from strongroom_storage.scope import Scope

_FIXED_STORAGE_PREFIXES = {"cubbyhole": "cubbyhole/", "identity": "identity/"}
"""The storage prefixes of singleton mounts, by mount type.

They are fixed because other components access them. For example, revoking a token deletes its cubbyhole.
"""


def get_storage_prefix(mount: Mount) -> str:
    """Return the prefix of the view that a mount's engine receives."""
    return _FIXED_STORAGE_PREFIXES.get(mount.type, mount.storage_prefix)


def find_installed_plugins() -> dict[tuple[str, bool], EntryPoint]:
    """Return the entry points of installed packages, keyed by `(name, is_auth)`. Takes 7 ms."""
    return {
        (name, is_auth): entry_point
        for group, is_auth in ((ENGINES, False), (AUTH_METHODS, True))
        for name, entry_point in find_plugins(group).items()
    }


class PluginCatalog:
    """Resolves a mount's type and creates its engine.

    `register` adds types that the server constructs itself, because they need more access than the SDK offers.
    """

    def __init__(
        self, scope: Scope, services: EngineServices, installed: Mapping[tuple[str, bool], EntryPoint]
    ) -> None:
        self._scope = scope
        self._services = services
        self._registered: dict[tuple[str, bool], EngineType] = {}
        self._installed = installed
        self.external = services.external_plugins

    def register(self, engine_type: EngineType) -> None:
        """Register a type that the server constructs."""
        self._registered[engine_type.name, engine_type.is_auth] = engine_type

    def clear(self) -> None:
        """Unregister all types. This breaks a reference cycle, so the namespace is freed without the GC."""
        self._registered.clear()

    def find_mount_type(self, mount: Mount) -> EngineType:
        """Return a mount's type. For an external plugin, this succeeds even if the plugin is not in the catalog."""
        if not mount.is_external:
            return self.find_type(mount.type, is_auth=mount.is_auth)
        return build_external_engine_type(
            mount.type, is_auth=mount.is_auth, host=self.external.host, find_binary=self.find_binary
        )

    def find_binary(self, mount: Mount) -> PluginBinary:
        """Return the binary that an external mount runs. Raises BadRequest."""
        return self.external.find_binary(mount.plugin_kind, mount.type, mount.plugin_version)

    async def check_runnable(self, mount: Mount) -> None:
        """Raise BadRequest if the plugin of an external mount does not start."""
        if mount.is_external:
            await self.external.inspect(self.find_binary(mount))

    async def restart_external_plugin(self, kind: str, name: str, *, except_accessors: Container[str] = ()) -> int:
        """Close an external plugin's instances in every namespace, and return their number. Each restarts on use."""
        return await self.external.host.reload(
            lambda instance: (
                (instance.binary.kind, instance.binary.name) == (kind, name) and instance.owner not in except_accessors
            )
        )

    def find_type(self, name: str, *, is_auth: bool) -> EngineType:
        """Return the built-in or installed type with this name. Raises BadRequest with Vault's message."""
        engine_type = self._registered.get((name, is_auth))
        if engine_type is not None:
            return engine_type
        if is_auth and name in auth_registry.BUILTIN:
            return auth_registry.load_auth_method(name)
        if not is_auth and name in engine_registry.BUILTIN:
            return engine_registry.load_engine_type(name)
        entry_point = self._installed.get((name, is_auth))
        if entry_point is None:
            available = ", ".join(self.list_names("auth" if is_auth else "secret"))
            raise BadRequest(f"plugin not found in the catalog: {name[:100]} (available: {available})")
        try:
            return load_plugin(entry_point, EngineType)
        except PluginBroken as error:
            raise BadRequest(str(error)) from error

    def check_mountable(self, mount: Mount) -> None:
        """Raise BadRequest if the type does not exist, is not mountable, or rejects the mount's options."""
        engine_type = self.find_mount_type(mount)
        if engine_type.built_in_mount_only and self._services.mounts.get(mount.path) is None:
            raise BadRequest(f'mount type of "{mount.type}" is not mountable')
        required_format = engine_registry.REQUIRED_FORMATS.get(mount.type)
        view = self._scope.view(get_storage_prefix(mount))
        if required_format and not (mount.is_external or mount.is_auth or view.is_format_readable(required_format)):
            raise BadRequest(view.explain_format_wait(f"the {mount.type} engine", required_format))
        if engine_type.prepare is not None:
            engine_type.prepare(mount)  # validates the mount's options

    def create_engine(self, mount: Mount) -> tuple[EngineType, Engine]:
        """Return a mount's type and a new engine instance for it."""
        engine_type = self.find_mount_type(mount)
        view = self._scope.view(get_storage_prefix(mount))
        system = MountSystemView(self._services, mount, is_third_party=(mount.type, mount.is_auth) in self._installed)
        context = MountContext(view=view, mount=mount, system=system)
        try:
            return engine_type, engine_type.create(context)
        except Exception as error:
            if isinstance(error, RequestError | StorageError) or not self.find_package(mount.plugin_kind, mount.type):
                raise
            raise Internal(f"plugin {mount.type} cannot create its engine: {type(error).__name__}") from error

    def list_names(self, kind: str) -> list[str]:
        """List the plugins of a kind: `secret`, `auth` or `database`."""
        return sorted({*self._list_builtin_names(kind), *self.external.load_all(kind)})

    def has_builtin(self, kind: str, name: str) -> bool:
        """Return whether a plugin of this name is built in, or installed as a Python package."""
        return name in self._list_builtin_names(kind)

    def find_package(self, kind: str, name: str) -> str | None:
        """Return the name and version of the Python package that provides a plugin, or None if none does."""
        if kind == "database":
            entry_point = engine_registry.find_database_entry_point(name)
        else:
            is_auth = kind == "auth"
            builtin_types = auth_registry.BUILTIN if is_auth else engine_registry.BUILTIN
            entry_point = None if name in builtin_types else self._installed.get((name, is_auth))
        if entry_point is None:
            return None
        return f"{entry_point.dist.name} {entry_point.dist.version}" if entry_point.dist else entry_point.module

    def _list_builtin_names(self, kind: str) -> list[str]:
        if kind == "auth":
            installed_names = [name for name, is_auth in self._installed if is_auth]
            return sorted({*auth_registry.BUILTIN, *installed_names} - {"token"})
        if kind == "secret":
            installed_names = [name for name, is_auth in self._installed if not is_auth]
            return sorted({*engine_registry.BUILTIN, *installed_names} - {"cubbyhole", "identity", "system"})
        return engine_registry.list_database_plugins()
