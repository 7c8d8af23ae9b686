"""The fields that select the plugin of a new mount. The handler and the policy check resolve them alike."""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.core.mounts.external import normalize_version
from strongroom_node.engines.registry import ALIASES, LEGACY_TYPES
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, FieldInvalid, Map, Text
from strongroom_node.sdk.internal.converted_fields import ConvertedField

_TEXT: Final = Text()
_MAP: Final = Map()


def resolve_mount_type(data: Mapping[str, Any]) -> str:
    """Return the type that an enable request selects, which may be an alias, or ""."""
    if _uses_plugin_name(data):
        return _read_text(data, "plugin_name") or _find_config_fallback(data, "plugin_name")
    return _read_text(data, "type")


class MountType(ConvertedField, Text):
    """The `type` of a new mount."""

    __slots__ = ()

    def find_fallback(self, data: Mapping[str, Any], /) -> str:
        """Return the plugin name of a request without a type."""
        return "" if _read_text(data, "type") else resolve_mount_type(data)

    def list_spellings(self, _item: str, data: Mapping[str, Any], /) -> list[str]:
        """Return the selected type, the engine that it stands for, and the alias with the same version."""
        name = resolve_mount_type(data)
        version = (_read_field(data, "options", _MAP) or {}).get("version") or "1"
        engine = ALIASES.get(name) or (LEGACY_TYPES.get(name, name), {"version": str(version)})
        return [name, engine[0], *(alias for alias, target in ALIASES.items() if target == engine)]


class PluginName(MountType):
    """The `plugin_name` of a new mount, which counts only if the type is empty or `plugin`."""

    __slots__ = ()

    def find_fallback(self, data: Mapping[str, Any], /) -> str:
        """Return the name in `config`, if that selects the plugin."""
        return _find_config_fallback(data, "plugin_name") if _uses_plugin_name(data) else ""


class PluginVersion(ConvertedField, Text):
    """The `plugin_version` of a new or tuned mount."""

    __slots__ = ()

    def find_fallback(self, data: Mapping[str, Any], /) -> str:
        """Return the version in `config`, if that selects the version."""
        return _find_config_fallback(data, "plugin_version")

    def list_spellings(self, item: str, _data: Mapping[str, Any], /) -> list[str]:
        """Return the version as the catalog stores it, with and without its `v`."""
        try:
            version = normalize_version(item)
        except BadRequest:
            return []
        return [version, version.removeprefix("v")]


def _uses_plugin_name(data: Mapping[str, Any]) -> bool:
    return _read_text(data, "type") in {"", "plugin"}


def _find_config_fallback(data: Mapping[str, Any], name: str) -> str:
    return "" if _read_text(data, name) else _read_text(_read_field(data, "config", _MAP) or {}, name)


def _read_text(data: Mapping[str, Any], name: str) -> str:
    return _read_field(data, name, _TEXT) or ""


def _read_field(data: Mapping[str, Any], name: str, field: Field) -> Any:
    """Return a parameter as the handler gets it, or None if it is absent or will fail the request."""
    try:
        field.check_size(data[name])
        return field.coerce(data[name])
    except KeyError, FieldInvalid:
        return None
