"""Check the names that our routes accept and the target's do not."""

import re
from typing import Final

from strongroom_node.differences import api
from strongroom_node.handback.context import Handback
from strongroom_node.handback.items import HandbackItem

_NAME: Final = re.compile(r"\w([\w.-]*\w)?", re.ASCII)
_NAME_WITH_AT: Final = re.compile(r"\w([\w.@-]*\w)?", re.ASCII)


def require_routable_name(handback: Handback, item: HandbackItem, name: str, *, allows_at: bool = False) -> None:
    """Raise Omitted if clients cannot put an item's name into a path of the target."""
    if not (_NAME_WITH_AT if allows_at else _NAME).fullmatch(name):
        handback.report_difference(api.NAME_IN_USE, item)


def report_unroutable_name(handback: Handback, item: HandbackItem, name: str) -> None:
    """Report such a name for an item that works without a route. Omitting it could remove a restriction."""
    if not _NAME.fullmatch(name):
        handback.report_difference(api.NAME_IN_ADMINISTRATION, item)


def report_unprintable_name(handback: Handback, item: HandbackItem, name: str) -> None:
    """Report a name that the target rejects in any path, for an item whose route accepts all other names."""
    if not name.isprintable():
        handback.report_difference(api.UNPRINTABLE_ADMINISTRATION, item)
