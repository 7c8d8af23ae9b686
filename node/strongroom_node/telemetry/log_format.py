"""Formatting of a log line as text or JSON. No I/O.

Values are quoted and escaped, so client input cannot inject a line break. Exceptions are logged by type and location,
without messages or local variables, because both may contain keys.
"""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import PurePath
from types import TracebackType
from typing import Any, Final

VALUE_CHARACTERS_MAX: Final = 2048
FRAMES_MAX: Final = 12
_CAUSES_MAX: Final = 4

_UNQUOTED_VALUE: Final = re.compile(r"[A-Za-z0-9_./:+@%,*~\[\]{}<>()^$!?&;-]+\Z")
_TOKEN: Final = re.compile(r"\b(hv[sbr]|[sbr])\.[A-Za-z0-9_-]{20,}")
"""Vault tokens in the current and legacy formats. They must never be logged; redaction is the last line of defense."""

LEVEL_LABELS: Final[Mapping[str, str]] = {
    "trace": "[TRACE]",
    "debug": "[DEBUG]",
    "info": "[INFO] ",
    "warn": "[WARN] ",
    "error": "[ERROR]",
}


@dataclass(frozen=True, slots=True)
class LogMessage:
    """A log message. `timestamp` is in Unix seconds, and `level` is one of the five level names."""

    timestamp: float
    level: str
    name: str
    event: str
    fields: Mapping[str, Any]


def format_standard_line(entry: LogMessage) -> str:
    """Format an entry as `TIME [LEVEL] name: event: key=value`, followed by a newline."""
    timestamp = datetime.fromtimestamp(entry.timestamp, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    name = f" {_format_value(entry.name)}:" if entry.name else ""
    event = _escape_unprintable(_sanitize_value(entry.event))
    fields = " ".join(f"{_format_value(key)}={_format_value(value)}" for key, value in entry.fields.items())
    return f"{timestamp} {LEVEL_LABELS[entry.level]}{name} {event}{': ' if fields else ''}{fields}\n"


def format_json_line(entry: LogMessage) -> str:
    """Format an entry as a line of JSON with `@level`, `@message`, `@module` and `@timestamp`."""
    timestamp = datetime.fromtimestamp(entry.timestamp, UTC).isoformat(timespec="microseconds").replace("+00:00", "Z")
    line: dict[str, Any] = {"@level": entry.level, "@message": _sanitize_value(entry.event), "@timestamp": timestamp}
    if entry.name:
        line["@module"] = entry.name
    for key, value in entry.fields.items():
        line[key if not key.startswith("@") else f"_{key[1:]}"] = sanitize_field(value)
    return json.dumps(line, separators=(",", ":"), sort_keys=True) + "\n"


FORMATS: Final[Mapping[str, Callable[[LogMessage], str]]] = {"standard": format_standard_line, "json": format_json_line}


def format_exception(error: BaseException) -> str:
    """Format an exception chain by type and location: `KeyError at store.py:12 get < pipeline.py:40 handle`."""
    parts: list[str] = []
    current: BaseException | None = error
    while current is not None and len(parts) < _CAUSES_MAX:
        parts.append(f"{type(current).__name__}{_format_frames(current.__traceback__)}")
        current = current.__cause__ or (None if current.__suppress_context__ else current.__context__)
    return " from ".join(parts)


def _format_frames(traceback: TracebackType | None) -> str:
    frames = []
    while traceback is not None:
        code = traceback.tb_frame.f_code
        frames.append(f"{PurePath(code.co_filename).name}:{traceback.tb_lineno} {code.co_name}")
        traceback = traceback.tb_next
    return f" at {' < '.join(reversed(frames[-FRAMES_MAX:]))}" if frames else ""


def _sanitize_value(value: Any) -> str:
    """Convert a value to a bounded string with tokens redacted. Bytes are replaced by their length."""
    if isinstance(value, BaseException):
        return format_exception(value)
    if isinstance(value, bytes | bytearray | memoryview):
        return f"<{len(value)} bytes>"
    text = value if isinstance(value, str) else repr(value)
    if len(text) > VALUE_CHARACTERS_MAX:
        text = text[:VALUE_CHARACTERS_MAX] + "..."
    if not text.isascii():  # a lone surrogate, such as one in a file name, cannot be encoded
        text = text.encode(errors="backslashreplace").decode()
    return _TOKEN.sub(r"\1.<hidden>", text)


def _escape_unprintable(text: str) -> str:
    return text if text.isprintable() else json.dumps(text)[1:-1]


def _format_value(value: Any) -> str:
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    text = _sanitize_value(value)
    return text if _UNQUOTED_VALUE.match(text) else json.dumps(text)


def sanitize_field(value: Any) -> Any:
    """Convert a field's value to a JSON scalar that is safe to log."""
    if value is None or (isinstance(value, int) and -(2**63) <= value < 2**64):  # the range that a worker can encode
        return value
    if isinstance(value, float):
        return value if abs(value) < float("inf") else repr(value)
    return _sanitize_value(value)
