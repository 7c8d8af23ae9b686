"""The cluster's settings: its name and ID, CORS, and audited and UI headers."""

from collections.abc import Callable
from typing import Any, Final

from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.items import HandbackItem
from strongroom_node.takeover.errors import Obsolete
from strongroom_storage.codec import unpack


def convert_settings(namespace: HandbackNamespace) -> None:
    """Convert the settings, which only the root namespace has."""
    for name, path, write in _SETTINGS:
        if record := namespace.get(f"core/config/{name}"):
            with namespace.item(path) as item:
                if not (settings := unpack(item.read(record))):
                    raise Obsolete
                write(item, settings)


def _write_cluster(item: HandbackItem, settings: dict[str, Any]) -> None:
    item.put("core/cluster/local/info", {"name": settings["name"], "id": settings["id"]})


def _write_cors(item: HandbackItem, settings: dict[str, Any]) -> None:
    item.put("sys/config/cors", {**settings, "enabled": int(settings.get("enabled", False))})


def _write_audited_headers(item: HandbackItem, settings: dict[str, Any]) -> None:
    item.put("sys/audited-headers-config/audited-headers", settings)


def _write_ui_headers(item: HandbackItem, settings: dict[str, Any]) -> None:
    # Go looks a header up under its canonical name.
    item.put("sys/uiconfig", {"headers": {name.title(): values for name, values in settings.items()}})


_SETTINGS: Final[tuple[tuple[str, str, Callable[[HandbackItem, dict[str, Any]], None]], ...]] = (
    ("cluster", "sys/health", _write_cluster),
    ("cors", "sys/config/cors", _write_cors),
    ("audited-headers", "sys/config/auditing", _write_audited_headers),
    ("ui-headers", "sys/config/ui/headers", _write_ui_headers),
)
"""For each setting: its name in `ClusterSettings`, its API path, and its writer."""
