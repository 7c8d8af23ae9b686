"""Predict which declared path each `initialize` request will reach, without sending it."""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import identity
from strongroom_node.engines import registry as engine_registry
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.path import Path, PathTable
from strongroom_node.sdk.request import WRITES, Operation
from strongroom_node.system import paths as system_paths
from strongroom_node.tokens import engine as token_engine

_BUILT_IN_MOUNTS: Final = {
    "sys/": ("system", system_paths.PATHS),
    "identity/": ("identity", identity.PATHS),
    "auth/token/": ("token", token_engine.ENGINE.paths),
}


class MountPlan:
    """The mounts that the requests so far would create. The paths of plugins are known only once they run."""

    def __init__(self) -> None:
        self._mounts: dict[str, tuple[str, PathTable]] = {}
        self._plugin_names: set[str] = set()
        self._add_namespace("")

    def add_request(self, fields: Mapping[str, Any]) -> Path | None:
        """Apply a request's effect on the mounts, and return its declaration, or None if that is unknown."""
        if not fields["path"]:
            return None
        operation = Operation(fields["operation"])
        headers = {name.lower(): value for name, value in (fields.get("headers") or {}).items()}
        path = f"{_read_namespace(headers.get('x-vault-namespace', ''))}/{fields['path']}".lstrip("/")
        prefix = max((prefix for prefix in self._mounts if path.startswith(prefix)), key=len, default=None)
        if prefix is None:
            return None
        mount_type, table = self._mounts[prefix]
        matched = table.match(path.removeprefix(prefix), operation)
        if matched is None:
            return None
        declaration = matched[0]
        data = fields.get("data") or {}
        if mount_type == "system" and operation in WRITES:
            self._apply_system_write(prefix.removesuffix("sys/"), path.removeprefix(prefix).rstrip("/"), data)
        if mount_type == "database" and "plugin_name" in declaration.fields:
            built_in_names = set(engine_registry.list_database_plugins()) - self._plugin_names
            if str(data.get("plugin_name")) not in built_in_names:
                return None  # a plugin defines the connection's other parameters
        return declaration

    def _apply_system_write(self, namespace: str, path: str, data: Mapping[str, Any]) -> None:
        endpoint, _, name = path.partition("/")
        if endpoint == "namespaces":
            self._add_namespace(f"{namespace}{name}/")
        elif path.startswith("plugins/catalog/"):
            self._plugin_names.add(path.rpartition("/")[2])
        elif endpoint in {"mounts", "auth"} and "type" in data:
            is_auth = endpoint == "auth"
            prefix = f"{namespace}{'auth/' if is_auth else ''}{name}/"
            mount_type = str(data["type"])
            paths = () if mount_type in self._plugin_names else _list_paths(mount_type, data, is_auth=is_auth)
            self._mounts[prefix] = mount_type, PathTable(paths)

    def _add_namespace(self, namespace: str) -> None:
        for path, (mount_type, paths) in _BUILT_IN_MOUNTS.items():
            self._mounts[namespace + path] = mount_type, PathTable(paths)


def _read_namespace(header: object) -> str:
    return str(header[0] if isinstance(header, list) and header else header).strip("/")


def _list_paths(mount_type: str, data: Mapping[str, Any], *, is_auth: bool) -> tuple[Path, ...]:
    """Return the paths of a built-in engine or auth method, and none for any other type or for invalid options."""
    if is_auth:
        return auth_registry.load_auth_method(mount_type).paths if mount_type in auth_registry.BUILTIN else ()
    mount_type = engine_registry.LEGACY_TYPES.get(mount_type, mount_type)
    mount_type, implied_options = engine_registry.ALIASES.get(mount_type, (mount_type, {}))
    if mount_type not in engine_registry.BUILTIN:
        return ()
    engine_type = engine_registry.load_engine_type(mount_type)
    if engine_type.paths_for is None:
        return engine_type.paths
    options = data["options"] if isinstance(data.get("options"), dict) else {}
    options = {name: str(value) for name, value in options.items()} | implied_options
    try:
        return engine_type.paths_for(Mount(uuid="", path="", type=mount_type, accessor="", options=options))
    except RequestError:
        return ()
