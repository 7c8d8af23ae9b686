"""KV mounts."""

from typing import Final

from strongroom_node.engines.kv.engine import UNVERSIONED_PREFIX, is_versioned
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.takeover.errors import Omitted


def convert(mount: HandbackMount) -> None:
    """Convert the secrets of a mount."""
    if is_versioned(mount.entry):
        raise Omitted("version 2 of the type kv cannot return")
    for record in mount.scan(UNVERSIONED_PREFIX):
        with mount.item(record.name, "secrets") as item:
            item.put(record.name, item.read(record))


CONVERTER: Final = HandbackConverter(convert)
