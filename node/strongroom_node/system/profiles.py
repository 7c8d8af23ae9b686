"""`sys/pprof`: CPU, memory and stack profiles of this node's core process."""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.fields import Int
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.telemetry import profilers
from strongroom_node.telemetry.pprof import Profile, encode_pprof, format_text

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

PROFILE_SECONDS_DEFAULT: Final = 30
PROFILE_SECONDS_MAX: Final = 60
"""Maximum duration of a CPU profile. It is below the request timeout of 90 seconds."""

_cpu_profile_lock = asyncio.Lock()
"""Held during CPU profiling, because concurrent profilers would measure each other."""


async def _profile_tasks(_request: Request) -> Profile:
    return profilers.profile_tasks_and_threads()


async def _profile_threads(_request: Request) -> Profile:
    return profilers.profile_threads()


async def _profile_heap(_request: Request) -> Profile:
    return await asyncio.to_thread(profilers.profile_heap)


async def _profile_cpu(request: Request) -> Profile:
    seconds = request.get("seconds") or PROFILE_SECONDS_DEFAULT
    if not 1 <= seconds <= PROFILE_SECONDS_MAX:
        raise BadRequest(f"seconds must be from 1 to {PROFILE_SECONDS_MAX}")
    if _cpu_profile_lock.locked():
        raise Unavailable("another profile is in progress; retry when it has finished")
    stop_event = threading.Event()
    async with _cpu_profile_lock:
        try:
            return await asyncio.to_thread(profilers.profile_cpu, seconds, stop_event)
        finally:
            stop_event.set()  # stop sampling if the request is canceled or the node shuts down


_KINDS: Final[dict[str, tuple[str, Callable[[Request], Awaitable[Profile]]]]] = {
    "allocs": ("Objects in memory by type; the same as heap.", _profile_heap),
    "goroutine": ("Stacks of all tasks and threads.", _profile_tasks),
    "heap": ("Objects in memory by type.", _profile_heap),
    "profile": ("CPU profile, sampled for 30 seconds or the requested duration.", _profile_cpu),
    "threadcreate": ("Stacks of all threads.", _profile_threads),
}


async def list_profiles(_engine: SystemEngine, _request: Request) -> Response:
    """List the available profiles."""
    lines = [f"{name:14}{summary}" for name, (summary, _) in _KINDS.items()]
    text = "\n".join([*lines, "", "Each is a file for `go tool pprof`, or text with ?debug=1.", ""])
    return Response(raw=EncodedResponse(200, text.encode(), "text/plain; charset=utf-8"))


def _declare_path(name: str) -> Path:
    summary, collect_profile = _KINDS[name]

    async def read(_engine: SystemEngine, request: Request) -> Response:
        profile = await collect_profile(request)
        if request.get("debug"):
            return Response(
                raw=EncodedResponse(200, format_text(profile).encode(errors="replace"), "text/plain; charset=utf-8")
            )
        return Response(raw=EncodedResponse(200, encode_pprof(profile, time.time_ns()), "application/octet-stream"))

    fields = {"debug": Int("1 for text.", query=True)}
    if collect_profile is _profile_cpu:
        fields["seconds"] = Int(f"Sampling duration in seconds, at most {PROFILE_SECONDS_MAX}.", query=True)
    return Path(
        f"pprof/{name}", fields=fields, read=read, where=Where.LOCAL, on_secondary=OnSecondary.LOCAL, help=summary
    )


PATHS = (
    Path(
        "pprof",
        read=list_profiles,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL,
        help="List the available profiles.",
    ),
    *map(_declare_path, _KINDS),
)
