"""Fields that only one of the two targets has. A `Layout` declares what holds for both."""

import msgspec

from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.items import HandbackItem
from strongroom_node.takeover.errors import Omitted


def require_defaults(mount: HandbackMount, value: msgspec.Struct, *names: str) -> None:
    """Raise Omitted if one of these fields is set: each is a restriction that the target cannot enforce."""
    if set_names := _list_set_fields(value, names):
        raise Omitted(f"{mount.handback.product} cannot enforce its {', '.join(set_names)}")


def report_unless_default(mount: HandbackMount, item: HandbackItem, value: msgspec.Struct, *names: str) -> None:
    """Report those of these fields that are set: the target ignores them, which grants no client more."""
    if set_names := _list_set_fields(value, names):
        item.report_change(f"{mount.handback.product} ignores its {', '.join(set_names)}")


def _list_set_fields(value: msgspec.Struct, names: tuple[str, ...]) -> list[str]:
    defaults = type(value)()
    return [name for name in names if getattr(value, name) != getattr(defaults, name)]
