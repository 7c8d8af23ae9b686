"""The handback of records that correspond one to one: configurations and roles."""

from collections.abc import Callable
from typing import Any

import msgspec

from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.route_names import require_routable_name
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout

type Encoder[Struct: msgspec.Struct] = Callable[[HandbackMount, HandbackItem, Struct], dict[str, Any]]
"""Returns the target's fields that the layout does not copy. Raises Omitted if the record cannot return."""


def convert_config[Struct: msgspec.Struct](
    mount: HandbackMount, layout: Layout[Struct], encode: Encoder[Struct]
) -> None:
    """Convert the mount's configuration. Use it only for a method that accepts no login without one."""
    if (record := mount.get("config")) is not None:
        with mount.item("config") as item:
            config = item.decode(record, layout)
            item.put("config", layout.encode(config) | encode(mount, item, config))


def convert_records[Struct: msgspec.Struct](
    mount: HandbackMount, prefix: str, path: str, kind: str, layout: Layout[Struct], encode: Encoder[Struct]
) -> None:
    """Convert the records below a storage prefix, which is the same in the target. `path` is their API path prefix."""
    for record in mount.scan(prefix):
        with mount.item(path + record.name, kind) as item:
            value = item.decode(record, layout)
            require_routable_name(mount.handback, item, record.name)
            item.put(prefix + record.name, layout.encode(value) | encode(mount, item, value))
