"""Serve the HTML manual below `/ui/manual/`. A child process renders it on the first request.

See docs/design/structure.md#the-built-in-manual.
"""

import asyncio
import gzip
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import PurePosixPath
from typing import BinaryIO, Final, cast
from weakref import WeakValueDictionary

import msgpack
import structlog

from strongroom_node.http.errors import encode_error_body
from strongroom_node.process.environment import build_child_environment
from strongroom_node.sdk.response import EncodedResponse

ROOT: Final = "/ui/manual/"
RENDER_SECONDS_MAX: Final = 300
"""Rendering takes several seconds of CPU time; the rest is for a busy machine."""
RETRY_INTERVAL_SECONDS: Final = 300
"""The wait after a failure. Requests need no token, so without it anyone could keep a process running."""
_NAME_BYTES_MAX: Final = 512
"""More than any page's name, and what a pipe takes without blocking."""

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
        self._files: dict[str, bytes] = {}
        self._is_complete = False
        self._awaited: WeakValueDictionary[str, asyncio.Event] = WeakValueDictionary()
        self._decompressed: dict[str, bytes] = {}
        self._rendering: asyncio.Task[None] | None = None
        self._retry_time = float("-inf")

    async def serve(self, path: str, *, accepts_gzip: bool) -> EncodedResponse | None:
        """Return the response for a URL path at or below `ROOT`, or None if there is no such file."""
        if f"{path}/" == ROOT:
            return EncodedResponse(307, headers={"Location": ROOT})
        name = path.removeprefix(ROOT) or "index.html"
        if name not in self._files and not self._is_complete and self._clock() >= self._retry_time:
            if self._rendering is None or self._rendering.done():
                self._rendering = asyncio.create_task(self._render(name))
            await self._awaited.setdefault(name, asyncio.Event()).wait()
        if name not in self._files:
            return None if self._is_complete else _UNAVAILABLE
        content_type = _CONTENT_TYPES[PurePosixPath(name).suffix]
        if accepts_gzip:
            return EncodedResponse(200, self._files[name], content_type, {"Content-Encoding": "gzip"})
        if name not in self._decompressed:  # requests need no token, so all of them share one copy
            self._decompressed[name] = gzip.decompress(self._files[name])
        return EncodedResponse(200, self._decompressed[name], content_type)

    async def _render(self, first_name: str) -> None:
        try:
            await self._run_command(first_name)
            self._is_complete = True
        except (OSError, ValueError, TypeError) as error:  # the last two for output that is not a list of files
            self._retry_time = self._clock() + RETRY_INTERVAL_SECONDS
            _log.warning("manual could not be rendered", error=str(error))
        finally:
            while self._awaited:
                self._awaited.popitem()[1].set()

    def _add_file(self, name: str, content: bytes) -> None:
        self._files[name] = content
        if event := self._awaited.pop(name, None):
            event.set()

    async def _run_command(self, first_name: str) -> None:
        loop = asyncio.get_running_loop()

        def add_file(name: str, content: bytes) -> None:
            loop.call_soon_threadsafe(self._add_file, name, content)

        process = subprocess.Popen(  # noqa: S603, ASYNC220  -- this interpreter and constants
            self._command,
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=build_child_environment(),
        )
        deadline = loop.call_later(RENDER_SECONDS_MAX, process.kill)
        try:
            await asyncio.to_thread(_read_files, process, first_name, add_file=add_file)
        finally:
            deadline.cancel()
            process.kill()  # a server that stops does not wait for the manual


def _read_files(process: subprocess.Popen[bytes], first_name: str, *, add_file: Callable[[str, bytes], object]) -> None:
    """Pass on each file as the renderer writes it. Raise ChildProcessError if the renderer fails."""
    with process:
        with suppress(BrokenPipeError), cast("BinaryIO", process.stdin) as stdin:
            stdin.write(first_name.encode(errors="replace")[:_NAME_BYTES_MAX])
        for name, content in msgpack.Unpacker(process.stdout):
            add_file(name, content)
        errors = cast("BinaryIO", process.stderr).read()
    if process.returncode:
        last_line = errors.decode(errors="replace").strip().rpartition("\n")[2]
        raise ChildProcessError(last_line or f"exit status {process.returncode}")


MANUAL: Final = Manual((sys.executable, "-P", "-m", "strongroom_node.manual"))
