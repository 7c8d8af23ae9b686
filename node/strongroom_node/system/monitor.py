"""`sys/monitor`: a live stream of this node's log."""

from typing import TYPE_CHECKING

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Stream
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.telemetry.log import LEVELS, parse_level
from strongroom_node.telemetry.log_format import FORMATS

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def stream_log(engine: "SystemEngine", request: Request) -> Response:
    """Stream new log lines until the client disconnects."""
    level = parse_level(request.get("log_level") or "info")
    if level is None:
        raise BadRequest(f"unknown log_level; must be one of {', '.join(LEVELS)}")
    log_format = (request.get("log_format") or "standard").lower()
    if log_format not in FORMATS:
        raise BadRequest(f"unknown log_format; must be one of {', '.join(FORMATS)}")
    return Response(stream=Stream(engine.core.host.follow_log(level, log_format), "text/plain; charset=utf-8"))


PATHS = (
    Path(
        "monitor",
        fields={
            "log_level": Text(
                "Minimum level of the streamed messages, regardless of the server's log level.", query=True
            ),
            "log_format": Text("standard or json.", query=True),
        },
        read=stream_log,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL,
        streams=True,
        help="Stream the log of this node.",
    ),
)
