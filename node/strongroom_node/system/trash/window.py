"""`sys/trash`: the undo window, which a client reads to tell its user whether a deletion can be undone."""

from typing import TYPE_CHECKING, Final

from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.fields import Int
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.self_service import authorize_self_service

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

WINDOW_FIELD: Final = {"undo_window": Int("The server's undo_window in seconds.")}


def describe_window(engine: SystemEngine) -> dict[str, int]:
    """Return the data of `WINDOW_FIELD`."""
    return {"undo_window": int(engine.components.config.undo_window)}


def build_missing_entry_error(engine: SystemEngine, subject: str) -> NotFound:
    """Return the error for something that is not in the trash, such as `mount from secret/`."""
    if engine.components.config.undo_window:
        return NotFound(f"the trash has no {subject}; it was not deleted yet, or is erased already")
    return NotFound(f"the trash has no {subject}; undo_window is 0, so every deletion is permanent")


async def read_window(engine: SystemEngine, request: Request) -> Response:
    """Return the window of the active node, which handles every deletion."""
    await authorize_self_service(engine.components, request)
    return Response(data=describe_window(engine))


PATHS: Final = (
    Path(
        "trash",
        read=read_window,
        any_token=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        response_fields=WINDOW_FIELD,
        reaches=Reach.OWN_OBJECTS,
        help="Read for how long a deleted secret, mount or namespace can be restored.",
    ),
)
