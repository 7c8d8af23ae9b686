"""The server log: structlog with five levels, set per logger, written to the terminal and optionally to a file."""

import asyncio
import logging
import os
import select
import sys
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, TextIO

import structlog

from strongroom_node.process.journal import add_priority, is_journal
from strongroom_node.telemetry.last_error import LoggedError, select_error
from strongroom_node.telemetry.log_file import LogFile, resolve_log_path
from strongroom_node.telemetry.log_format import FORMATS, LogMessage, format_exception

LEVELS: Final[Mapping[str, int]] = {"trace": 0, "debug": 10, "info": 20, "warn": 30, "error": 40}
_LEVEL_ALIASES: Final = {"warning": "warn", "err": "error", "notice": "info"}

PREREGISTERED_LOGGER_NAMES: Final = (
    "audit", "core", "expiration", "http", "identity", "policy", "quotas", "seals", "server", "storage", "telemetry",
    "token",
)  # fmt: skip
"""Loggers that are registered before their first message."""

WRITE_TIMEOUT_SECONDS: Final = 0.1
"""How long the reader may take to make room. A burst then loses no line, and the wait causes no election."""

LOGGERS_MAX: Final = 256
_ABOVE_ALL_LEVELS: Final = 100
"""A threshold that no message reaches, used while there is no subscriber."""

_EVENT_KEY: Final = "event"

_NODE_LOGGERS: Final = ("audit", "core.", "replication", "seal", "server", "storage", "telemetry")
"""Prefixes of node-wide loggers. They get no `namespace` field, even in a callback scheduled by a tenant's write."""


@dataclass(frozen=True, slots=True)
class LogSettings:
    """The log settings. An empty `file` disables the log file, and a `rotate_*` limit of 0 is unlimited."""

    level: str = "info"
    format: str = "standard"
    file: str = ""
    rotate_bytes: int = 0
    rotate_interval_seconds: float = 86_400.0
    rotate_files_max: int = 0


def parse_level(text: str) -> str | None:
    """Return the level for any of Vault's level names, or None if the name is unknown."""
    level = text.strip().lower()
    level = _LEVEL_ALIASES.get(level, level)
    return level if level in LEVELS else None


def get_display_name(logger_name: str) -> str:
    """Return a logger's display name: its package, or a name under `storage` for the storage and cluster layers."""
    parts = logger_name.split(".")
    if parts[0] == "strongroom_node" and len(parts) > 1:
        return parts[1]
    if parts[0] in ("strongroom", "strongroom_storage", "strongroom_cluster"):
        return ".".join(("storage", *parts[-1:])) if len(parts) > 1 else "storage"
    return logger_name


class _NamedLog:
    """A log and a logger name, which structlog passes to its wrapper class."""

    __slots__ = ("log", "name")

    def __init__(self, log: ServerLog, name: str) -> None:
        self.log = log
        self.name = name


class _Logger(structlog.BoundLoggerBase):
    """A logger that checks the level first, so that a filtered message costs only a comparison."""

    def trace(self, event: str, **fields: Any) -> None:
        """Log a message for developers who debug the server."""
        self._log_event(0, "trace", event, fields)

    def debug(self, event: str, **fields: Any) -> None:
        """Log a message for operators who debug their deployment."""
        self._log_event(10, "debug", event, fields)

    def info(self, event: str, **fields: Any) -> None:
        """Log an event."""
        self._log_event(20, "info", event, fields)

    def warning(self, event: str, **fields: Any) -> None:
        """Log a condition that eventually needs an operator's attention."""
        self._log_event(30, "warn", event, fields)

    warn = warning

    def error(self, event: str, **fields: Any) -> None:
        """Log a condition that needs an operator's immediate attention."""
        self._log_event(40, "error", event, fields)

    critical = error

    def exception(self, event: str, **fields: Any) -> None:
        """Log an error with the exception that is being handled."""
        self._log_event(40, "error", event, {"exc_info": True, **fields})

    def _log_event(self, level_number: int, level: str, event: str, fields: dict[str, Any]) -> None:
        named_log: _NamedLog = self._logger
        if level_number >= named_log.log.get_threshold(named_log.name):
            self._proxy_to_logger(level, event, **fields)


class LogOutput:
    """A stream that drops lines after a timeout, until its reader returns. Any thread may write.

    The descriptor stays in blocking mode, because other processes share that mode.
    """

    def __init__(self, stream: TextIO) -> None:
        self.lines_lost = 0
        self._stream = stream
        self._lock = threading.RLock()  # a finalizer may log during a write
        self._unwritten = b""
        """The rest of the line that timed out. It precedes the next line, so that no line is truncated."""
        try:
            self._descriptor = stream.fileno() if hasattr(select, "poll") else -1  # the agent also runs on Windows
        except AttributeError, OSError, ValueError:
            self._descriptor = -1

    @property
    def is_blocked(self) -> bool:
        """Return whether a write has timed out, and the reader has not returned yet."""
        return bool(self._unwritten) and not self._wait_until_writable(0)

    def write(self, line: str) -> None:
        """Write a line, or count it as lost. Never raises."""
        with self._lock:
            try:
                if self._descriptor < 0:
                    self._stream.write(line)
                    self._stream.flush()
                elif self._stream.closed or self.is_blocked or not self._flush():
                    self.lines_lost += 1
                else:
                    self._unwritten = line.encode(self._stream.encoding, "backslashreplace")
                    self._flush()
            except OSError, ValueError:  # the stream is closed
                self._unwritten = b""
                self.lines_lost += 1

    def _flush(self) -> bool:
        while self._unwritten and self._wait_until_writable(WRITE_TIMEOUT_SECONDS):
            # A writable pipe may block on more than PIPE_BUF bytes.
            self._unwritten = self._unwritten[os.write(self._descriptor, self._unwritten[: select.PIPE_BUF]) :]
        return not self._unwritten

    def _wait_until_writable(self, timeout_seconds: float) -> bool:
        poll = select.poll()
        poll.register(self._descriptor, select.POLLOUT)
        return bool(poll.poll(timeout_seconds * 1000))


class ServerLog:
    """The log of a node. `install` makes it the log of the process."""

    def __init__(
        self,
        settings: LogSettings,
        stream: TextIO | None = None,
        now: Callable[[], float] = time.time,
        *,
        get_tenant_id: Callable[[], str] = str,
    ) -> None:
        """Open the log file, if one is configured. Raises OSError.

        `stream` defaults to standard error. `get_tenant_id` returns the ID of a line's namespace, or "".
        """
        self._get_tenant_id = get_tenant_id
        stream = sys.stderr if stream is None else stream
        self.output = LogOutput(stream)
        self.last_error: LoggedError | None = None
        """Excludes the messages of libraries, which are no constants."""
        self._reported_lines_lost = 0
        self._is_journal = is_journal(stream)
        self._now = now
        self._default_level = settings.level
        self._logger_levels: dict[str, str] = {}
        self._logger_names: dict[str, None] = dict.fromkeys(PREREGISTERED_LOGGER_NAMES)
        self._thresholds: dict[str, int] = {}
        self._format = FORMATS[settings.format]
        self._subscribers: dict[Callable[[LogMessage], None], int] = {}
        self._subscriber_threshold = _ABOVE_ALL_LEVELS
        self._file: LogFile | None = None
        if settings.file:
            self._file = LogFile(
                resolve_log_path(settings.file),
                settings.rotate_bytes,
                settings.rotate_interval_seconds,
                settings.rotate_files_max,
                now,
            )

    # --- levels

    def get_threshold(self, name: str) -> int:
        """Return a logger's numeric threshold: the lowest level that is written or sent to a subscriber."""
        level_number = self._thresholds.get(name)
        if level_number is not None:
            return level_number
        if len(self._logger_names) < LOGGERS_MAX:
            self._logger_names[name] = None
            self._thresholds[name] = min(LEVELS[self._default_level], self._subscriber_threshold)
        return min(self._get_output_threshold(name), self._subscriber_threshold)

    @property
    def lowest_threshold(self) -> int:
        """Return the lowest numeric threshold of all loggers."""
        return min(self._subscriber_threshold, *(self._get_output_threshold(name) for name in self._logger_names))

    def _get_output_threshold(self, name: str) -> int:
        """Return a logger's numeric threshold for the terminal and the file."""
        return LEVELS[self._logger_levels.get(name, self._default_level)]

    def set_level(self, level: str, name: str = "") -> None:
        """Set the level of one logger or all. An empty level restores the configured one; unknown names are ignored."""
        if name:
            if name not in self._logger_names:
                return
            self._logger_levels.pop(name, None)
            if level:
                self._logger_levels[name] = level
        else:
            self._logger_levels = dict.fromkeys(self._logger_names, level) if level else {}
        self._update_thresholds()

    def _update_thresholds(self) -> None:
        self._subscriber_threshold = min(self._subscribers.values(), default=_ABOVE_ALL_LEVELS)
        self._thresholds = {
            logger_name: min(self._get_output_threshold(logger_name), self._subscriber_threshold)
            for logger_name in self._logger_names
        }

    def configure_level(self, level: str) -> None:
        """Change the configured level and reset every logger to it."""
        self._default_level = level
        self.set_level("")

    def levels(self) -> dict[str, str]:
        """Return the level of every registered logger."""
        return {name: self._logger_levels.get(name, self._default_level) for name in sorted(self._logger_names)}

    # --- writing

    def write(self, level: str, name: str, event: str, fields: Mapping[str, Any]) -> None:
        """Send a message to every output and subscriber whose threshold it meets. Never raises."""
        entry = LogMessage(self._now(), level, name, event, fields)
        level_number = LEVELS[level]
        for subscriber, threshold in tuple(self._subscribers.items()):
            if level_number >= threshold:
                subscriber(entry)
        if level_number < self._get_output_threshold(name):
            return
        line = self._format(entry)
        lines_lost = self.output.lines_lost
        self.output.write(add_priority(line, level) if self._is_journal else line)
        if self._file is not None:
            self._file.write(line)
        if self._reported_lines_lost < lines_lost == self.output.lines_lost and not self.output.is_blocked:
            count = lines_lost - self._reported_lines_lost
            self._reported_lines_lost = lines_lost
            self.write("warn", "telemetry", "standard error did not accept log lines", {"lines_lost": count})

    def subscribe(self, subscriber: Callable[[LogMessage], None], level: str) -> Callable[[], None]:
        """Call `subscriber` with every message at or above `level`, and return a function that unsubscribes it.

        The subscriber also receives messages below the configured log level. It may be called from any thread.
        """
        self._subscribers[subscriber] = LEVELS[level]
        self._update_thresholds()

        def unsubscribe() -> None:
            self._subscribers.pop(subscriber, None)
            self._update_thresholds()

        return unsubscribe

    @property
    def lines_lost(self) -> int:
        """Return the number of lines that could not be written to standard error or the log file."""
        return self.output.lines_lost + (0 if self._file is None else self._file.lines_lost)

    def reopen(self) -> None:
        """Reopen the log file after external rotation."""
        if self._file is not None:
            self._file.reopen()

    def close(self) -> None:
        """Close the log file."""
        if self._file is not None:
            self._file.close()

    # --- process-wide setup

    def install(self) -> None:
        """Route structlog and the standard library's loggers to this log."""
        structlog.configure(
            processors=[_format_exc_info, self._write_event],
            wrapper_class=_Logger,
            context_class=dict,
            logger_factory=lambda *names: _NamedLog(self, get_display_name(names[0] if names else "")),
            cache_logger_on_first_use=False,
        )
        root = logging.getLogger()
        root.handlers[:] = [_StdlibBridge(self)]
        root.setLevel(logging.WARNING)

    def uninstall(self) -> None:
        """Undo `install`."""
        structlog.reset_defaults()
        root = logging.getLogger()
        root.handlers[:] = [handler for handler in root.handlers if not isinstance(handler, _StdlibBridge)]

    def capture_loop_exceptions(self, loop: asyncio.AbstractEventLoop) -> None:
        """Log unhandled event loop exceptions by type and location. asyncio's handler would print their messages."""

        def handle(_loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
            if _is_orphaned_handshake(context):
                return
            error = context.get("exception")
            fields = {} if error is None else {"trace": format_exception(error)}
            self._write_own("error", "server", "unhandled failure in the event loop", fields)

        loop.set_exception_handler(handle)

    def _write_event(self, logger: Any, method: str, fields: structlog.typing.EventDict) -> str:
        named_log: _NamedLog = logger
        if (namespace_id := self._get_tenant_id()) and not named_log.name.startswith(_NODE_LOGGERS):
            fields.setdefault("namespace", namespace_id)  # a mount's path alone does not identify the namespace
        self._write_own(method, named_log.name, str(fields.pop(_EVENT_KEY, "")), fields)
        raise structlog.DropEvent

    def _write_own(self, level: str, name: str, event: str, fields: Mapping[str, Any]) -> None:
        if level == "error":
            self.last_error = select_error(
                self.last_error, event, fields, time.monotonic(), is_node_wide=name.startswith(_NODE_LOGGERS)
            )
        self.write(level, name, event, fields)


def _is_orphaned_handshake(context: dict[str, Any]) -> bool:
    """Return whether uvloop reports its own future: it leaves one behind if a TLS dial is canceled as it connects."""
    error = context.get("exception")
    if "future" not in context or not isinstance(error, OSError) or error.__traceback__ is None:
        return False
    return error.__traceback__.tb_frame.f_code.co_filename == "uvloop/sslproto.pyx"  # no caller has received it


def _format_exc_info(_logger: Any, _method: str, fields: structlog.typing.EventDict) -> structlog.typing.EventDict:
    """Replace `exc_info` with a traceback that has only exception types and locations."""
    info = fields.pop("exc_info", None)
    if info:
        error = info if isinstance(info, BaseException) else info[1] if isinstance(info, tuple) else sys.exc_info()[1]
        if error is not None:
            fields["trace"] = format_exception(error)
    fields.pop("stack_info", None)
    return fields


class _StdlibBridge(logging.Handler):
    """A handler that forwards library messages under their top-level logger name."""

    def __init__(self, log: ServerLog) -> None:
        super().__init__()
        self._log = log

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record without its exception's message."""
        level = "error" if record.levelno >= logging.ERROR else "warn" if record.levelno >= logging.WARNING else "info"
        fields: dict[str, Any] = {}
        if record.exc_info and record.exc_info[1] is not None:
            fields["trace"] = format_exception(record.exc_info[1])
        name = record.name.split(".")[0]
        if LEVELS[level] >= self._log.get_threshold(name):
            self._log.write(level, name, str(record.msg) if fields else record.getMessage(), fields)
