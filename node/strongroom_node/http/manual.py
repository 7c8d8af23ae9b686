"""Serve the HTML manual below `/ui/manual/`. A child process renders it on the first request (ADR 0086)."""

import asyncio
import gzip
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Final

import msgspec
import structlog

from strongroom_node.http.errors import encode_error_body
from strongroom_node.process.environment import build_child_environment
from strongroom_node.sdk.response import EncodedResponse

ROOT: Final = "/ui/manual/"
RENDER_SECONDS_MAX: Final = 120
"""Rendering takes three seconds of CPU time; the rest is for a busy machine."""
RETRY_INTERVAL_SECONDS: Final = 300
"""The wait after a failure. Requests need no token, so without it anyone could keep a process running."""

_CONTENT_TYPES: Final = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".png": "image/png",
    ".svg": "image/svg+xml",
}
CONTENT_SECURITY_POLICY: Final = (
    "sandbox allow-scripts allow-popups allow-popups-to-escape-sandbox; default-src 'none'; script-src 'self'; "
    "style-src 'self' 'unsafe-inline'; img-src 'self' data:; form-action 'none'; frame-ancestors 'none'; "
    "base-uri 'none'"
)
"""The manual's CSP. Without `sandbox`, its pages would share the UI's origin and could read its token."""
_UNAVAILABLE: Final = EncodedResponse(
    503, encode_error_body(("the manual could not be rendered; `strongroom deploy-files` exports its pages",))
)

_log = structlog.get_logger("http")


class Manual:
    """The manual's files, which `command` renders once. They take about 2 MB, compressed."""

    def __init__(self, command: Sequence[str], clock: Callable[[], float] = time.monotonic) -> None:
        self._command = command
        self._clock = clock
        self._files: Mapping[str, bytes] = {}
        self._decompressed: dict[str, bytes] = {}
        self._rendering: asyncio.Task[None] | None = None
        self._retry_time = float("-inf")

    async def serve(self, path: str, *, accepts_gzip: bool) -> EncodedResponse | None:
        """Return the response for a URL path at or below `ROOT`, or None if there is no such file."""
        if f"{path}/" == ROOT:
            return EncodedResponse(307, headers={"Location": ROOT})
        if not self._files and self._clock() >= self._retry_time:
            if self._rendering is None or self._rendering.done():
                self._rendering = asyncio.create_task(self._render())
            await asyncio.shield(self._rendering)  # a client that disconnects must not restart it
        if not self._files:
            return _UNAVAILABLE
        name = path.removeprefix(ROOT) or "index.html"
        if name not in self._files:
            return None
        content_type = _CONTENT_TYPES[PurePosixPath(name).suffix]
        if accepts_gzip:
            return EncodedResponse(200, self._files[name], content_type, {"Content-Encoding": "gzip"})
        if name not in self._decompressed:  # requests need no token, so all of them share one copy
            self._decompressed[name] = gzip.decompress(self._files[name])
        return EncodedResponse(200, self._decompressed[name], content_type)

    async def _render(self) -> None:
        try:
            self._files = msgspec.msgpack.decode(await self._run_command(), type=dict[str, bytes])
        except (OSError, subprocess.TimeoutExpired, msgspec.DecodeError) as error:
            self._retry_time = self._clock() + RETRY_INTERVAL_SECONDS
            _log.warning("manual could not be rendered", error=str(error))

    async def _run_command(self) -> bytes:
        process = subprocess.Popen(  # noqa: S603, ASYNC220  -- this interpreter and constants
            self._command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=build_child_environment(),
        )
        try:
            output, errors = await asyncio.to_thread(process.communicate, timeout=RENDER_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            process.kill()
            await asyncio.to_thread(process.communicate)
            raise
        finally:
            process.kill()  # a server that stops does not wait for the manual
        if process.returncode:
            last_line = errors.decode(errors="replace").strip().rpartition("\n")[2]
            raise ChildProcessError(last_line or f"exit status {process.returncode}")
        return output


MANUAL: Final = Manual((sys.executable, "-P", "-m", "strongroom_node.manual"))
