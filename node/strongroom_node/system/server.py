"""Paths that describe this node: version history, loggers, host, requests in flight."""

import os
import platform
import socket
from typing import TYPE_CHECKING

import msgspec

from strongroom_node.core.ceremonies.seal_status import build_backend_status
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response, build_plain_response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.telemetry.log import LEVELS, parse_level

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def list_version_history(engine: SystemEngine, _request: Request) -> Response:
    """List the versions that have run on this cluster, with their install times."""
    history = engine.components.settings.read("versions")
    return Response(data={"keys": list(history), "key_info": history})


async def list_loggers(engine: SystemEngine, _request: Request) -> Response:
    """Return the level of every logger."""
    return Response(data=dict(engine.core.host.get_log_levels()))


async def read_logger(engine: SystemEngine, request: Request) -> Response | None:
    """Return the level of one logger."""
    name = request.get("name")
    level = engine.core.host.get_log_levels().get(name)
    return None if level is None else Response(data={name: level})


async def set_log_level(engine: SystemEngine, request: Request) -> None:
    """Change the level of all loggers, or of one."""
    level_name = str(request.get("level", ""))
    level = parse_level(level_name)
    if level is None:
        raise BadRequest(f'invalid level provided: "{level_name[:32]}"; must be one of {", ".join(LEVELS)}')
    engine.core.host.set_log_level(level, request.get("name", ""))


async def reset_log_level(engine: SystemEngine, request: Request) -> None:
    """Reset all loggers, or one, to the configured level."""
    engine.core.host.set_log_level("", request.get("name", ""))


async def read_seal_backend_status(engine: SystemEngine, _request: Request) -> Response:
    """Report the result of this node's latest health check of each seal. `http/local.py` serves it while sealed."""
    return build_plain_response(
        build_backend_status(engine.core.seal_manager.list_seal_states(), engine.components.now())
    )


async def read_host_info(engine: SystemEngine, _request: Request) -> Response:
    """Describe the host that this node runs on."""
    load = os.getloadavg()
    return Response(
        data={
            "host": {
                "hostname": socket.gethostname(),
                "os": platform.system().lower(),
                "platform": platform.platform(),
                "kernelVersion": platform.release(),
                "kernelArch": platform.machine(),
            },
            "cpu": [{"cpu": number} for number in range(os.cpu_count() or 1)],
            "load": {"load1": load[0], "load5": load[1], "load15": load[2]},
            "node_id": engine.core.cluster.node_id,
        }
    )


async def read_metrics(engine: SystemEngine, request: Request) -> Response:
    """Return the node's metrics in Prometheus format or as a JSON summary."""
    raw = engine.components.metrics.render(request.get("format", ""), request.headers.get("Accept", ""))
    return Response(raw=raw)


async def list_in_flight_requests(engine: SystemEngine, _request: Request) -> Response:
    """List the requests in flight."""
    return Response(raw=EncodedResponse(200, msgspec.json.encode(engine.core.dispatcher.list_in_flight())))


_NAME = {"name": Text("Name of the logger.")}
_LEVEL = {"level": Text("One of trace, debug, info, warn, error.")}

PATHS = (
    Path("version-history", list=list_version_history, help="List the versions that ran on this cluster."),
    Path(
        "loggers",
        fields=_LEVEL,
        read=list_loggers,
        update=set_log_level,
        delete=reset_log_level,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL,
        help="Levels of all loggers of this node.",
    ),
    Path(
        "loggers/{name}",
        fields={**_NAME, **_LEVEL},
        read=read_logger,
        update=set_log_level,
        delete=reset_log_level,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL,
        help="Level of one logger of this node.",
    ),
    Path(
        "metrics",
        fields={"format": Text("prometheus, or empty for JSON.", query=True)},
        read=read_metrics,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL | OnSecondary.STALE_TOKENS,
        help="Metrics of this node.",
    ),
    Path(
        "in-flight-req",
        read=list_in_flight_requests,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL,
        help="Requests in flight on this node.",
    ),
    Path(
        "seal-backend-status",
        read=read_seal_backend_status,
        unauthenticated=True,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL,
        reaches=Reach.OWN_OBJECTS,
        help="Health of each seal, as this node last checked it.",
    ),
    Path(
        "host-info",
        read=read_host_info,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL,
        help="Describe the host of this node.",
    ),
)
