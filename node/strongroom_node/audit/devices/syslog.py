"""The `syslog` audit device: sends each record as a message to the local daemon (RFC 3164)."""

import errno
import os
import time
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.devices.socket import WRITE_TIMEOUT_SECONDS, DatagramSink, StreamSink
from strongroom_node.audit.options import parse_prefix
from strongroom_node.audit.sink import Sink, SinkFailed
from strongroom_node.sdk.errors import BadRequest

DAEMON_SOCKET: Final = "/dev/log"
TAG_CHARACTERS_MAX: Final = 32

FACILITIES: Final = {
    name: number
    for number, name in enumerate(
        (
            "KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV", "FTP", "NTP",
            "AUDIT", "ALERT", "CLOCK", "LOCAL0", "LOCAL1", "LOCAL2", "LOCAL3", "LOCAL4", "LOCAL5", "LOCAL6", "LOCAL7",
        )
    )
}  # fmt: skip
_SEVERITY_INFO: Final = 6


def create_sink(options: Mapping[str, str], _directories: AllowedDirectories) -> Sink:
    """Create the sink from the device's options. Raises BadRequest."""
    facility, tag = (options.get("facility") or "AUTH").upper(), options.get("tag") or "vault"
    if facility not in FACILITIES:
        raise BadRequest(f'invalid syslog facility: "{facility[:40]}"')
    if len(tag) > TAG_CHARACTERS_MAX or not tag.isascii() or not tag.replace("-", "").replace("_", "").isalnum():
        raise BadRequest('option "tag" must consist of letters, digits, dashes and underscores')
    return SyslogSink(partial(_frame_message, FACILITIES[facility] * 8 + _SEVERITY_INFO, tag, parse_prefix(options)))


def _frame_message(priority: int, tag: str, prefix: bytes, line: bytes) -> bytes:
    """Prefix a line with the syslog header: priority, local time, tag and process ID."""
    timestamp = time.strftime("%b %e %H:%M:%S")
    return f"<{priority}>{timestamp} {tag}[{os.getpid()}]: ".encode() + prefix + line


class SyslogSink:
    """A sink for the local syslog daemon at `DAEMON_SOCKET`, which is usually a datagram socket but may be a stream."""

    def __init__(self, frame_line: Callable[[bytes], bytes]) -> None:
        self._frame_line = frame_line
        self._sink: Sink | None = None

    def open(self) -> None:
        """See Sink."""
        self._ensure_open()

    def write(self, block: bytes) -> None:
        """See Sink."""
        try:
            self._ensure_open().write(block)
        except SinkFailed as error:
            if _is_wrong_socket_type(error.__cause__):  # the daemon was replaced by one with another socket type
                self.close()
            raise

    def close(self) -> None:
        """See Sink."""
        sink, self._sink = self._sink, None
        if sink is not None:
            sink.close()

    def _ensure_open(self) -> Sink:
        if self._sink is None:
            sink: Sink = DatagramSink(DAEMON_SOCKET, WRITE_TIMEOUT_SECONDS, self._frame_line)
            try:
                sink.open()
            except OSError as error:
                if not _is_wrong_socket_type(error):
                    raise
                sink = StreamSink(DAEMON_SOCKET, WRITE_TIMEOUT_SECONDS, self._frame_line)
                sink.open()
            self._sink = sink
        return self._sink


def _is_wrong_socket_type(error: BaseException | None) -> bool:
    return isinstance(error, OSError) and error.errno == errno.EPROTOTYPE
