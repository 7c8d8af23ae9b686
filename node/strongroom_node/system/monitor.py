"""`sys/monitor`: a live stream of this node's log."""

from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from strongroom_node.core.authorizer import Authorizers
from strongroom_node.policy.explain import Reason
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import ChunkedBody, Response, Stream
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.telemetry.log import LEVELS, parse_level
from strongroom_node.telemetry.log_format import FORMATS
from strongroom_storage.errors import BarrierSealed

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


@dataclass(frozen=True, slots=True)
class _EntityBoundBody:
    """A body that ends when its caller's entity is disabled or offboarded. It outlasts the token's TTL, and a seal."""

    body: ChunkedBody
    authorizers: Authorizers
    caller: TokenEntry

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for chunk in self.body:
            with suppress(BarrierSealed):
                if self.authorizers.validate_token(self.caller, None) is Reason.ENTITY_DISABLED:
                    return
            yield chunk

    def close(self) -> None:
        self.body.close()


async def stream_log(engine: SystemEngine, request: Request) -> Response:
    """Stream new log lines until the client disconnects, or its entity is disabled."""
    level = parse_level(request.get("log_level") or "info")
    if level is None:
        raise BadRequest(f"unknown log_level; must be one of {', '.join(LEVELS)}")
    log_format = (request.get("log_format") or "standard").lower()
    if log_format not in FORMATS:
        raise BadRequest(f"unknown log_format; must be one of {', '.join(FORMATS)}")
    body = engine.core.host.follow_log(level, log_format)
    if request.auth is not None:
        body = _EntityBoundBody(body, engine.components.authorizers, request.auth)
    return Response(stream=Stream(body, "text/plain; charset=utf-8"))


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
