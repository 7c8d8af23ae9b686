"""Relay a plugin's output to the node's log, as untrusted text at a limited rate."""

import asyncio
import time
from contextlib import suppress
from typing import Final

import msgspec
import structlog

from strongroom_node.plugin_host.errors import sanitize_text

LINES_PER_SECOND_MAX: Final = 100
LINE_BYTES_MAX: Final = 16 << 10

FLOOD_DELAY_SECONDS: Final = 0.01
"""The delay after each chunk that exceeds the rate. The plugin then blocks on its pipe, which spares the node's CPU."""

_LEVELS: Final = {"info": "info", "warn": "warning", "error": "error", "debug": "debug", "trace": "debug"}

_log = structlog.get_logger("plugin")


def parse_log_line(line: bytes) -> tuple[str, str]:
    """Return a line's level and text.

    The fields of a JSON line are appended to the text, so that they cannot override the node's own log fields.
    """
    with suppress(msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
        record = msgspec.json.decode(line, type=dict[str, object])
        fields = (f"{name}={value}" for name, value in record.items() if not name.startswith("@"))
        return _LEVELS.get(str(record.get("@level")), "info"), " ".join([str(record.get("@message", "")), *fields])
    text = line.decode(errors="replace")
    if text.startswith(("panic:", "fatal error:")):
        return "error", text
    return _LEVELS.get(text[1:6].rstrip("] ").lower(), "info") if text.startswith("[") else "info", text


class PluginLog:
    """The output of one plugin process."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._partial_lines: dict[str, bytes] = {}
        self._current_second = 0
        self._line_count = 0

    async def relay(self, stream: str, chunk: bytes) -> None:
        """Log the complete lines of a chunk of output. Lines beyond the rate are dropped, with one warning a second."""
        if (second := int(time.monotonic())) != self._current_second:
            self._current_second = second
            self._line_count = 0
        pending = self._partial_lines.get(stream, b"") + chunk
        complete_lines, _, partial_line = pending.rpartition(b"\n")
        self._partial_lines[stream] = partial_line[:LINE_BYTES_MAX]
        allowed_lines = LINES_PER_SECOND_MAX - self._line_count
        if allowed_lines >= 0:
            lines = complete_lines.split(b"\n", allowed_lines)  # a chunk without a complete line counts as one
            self._line_count += len(lines)
            for line in filter(None, lines[:allowed_lines]):
                level, text = parse_log_line(line[:LINE_BYTES_MAX])
                getattr(_log, level)("plugin output", plugin=self._name, text=sanitize_text(text).replace("\n", " "))
            if len(lines) > allowed_lines:
                _log.warning("dropping plugin output", plugin=self._name, lines_per_second_max=LINES_PER_SECOND_MAX)
        await asyncio.sleep(FLOOD_DELAY_SECONDS if allowed_lines < 0 else 0)
