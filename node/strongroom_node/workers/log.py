"""A worker's log. The core process writes it, so that one process rotates the file and `monitor` sees everything."""

from collections.abc import Callable, Mapping
from typing import Any

from msgspec import msgpack

from strongroom_node.sdk.namespace import get_tenant_id
from strongroom_node.telemetry.log import LEVELS, LogSettings, ServerLog
from strongroom_node.telemetry.log_format import sanitize_field
from strongroom_node.workers.channel import MESSAGE_BYTES_MAX
from strongroom_node.workers.messages import LOG_MESSAGE, WorkerLogMessage


class ForwardedLog(ServerLog):
    """Sends the messages that the most verbose logger would accept. The core process filters them per logger."""

    def __init__(self, send: Callable[[bytes], bool]) -> None:
        """Initialize the log with the channel's `send` method."""
        super().__init__(LogSettings(), get_tenant_id=get_tenant_id)
        self.verbosity = LEVELS["info"]
        self._send = send

    def get_threshold(self, name: str) -> int:  # noqa: ARG002  -- the core process filters by logger name
        """Return the lowest level that is sent."""
        return self.verbosity

    def write(self, level: str, name: str, event: str, fields: Mapping[str, Any]) -> None:
        """Send a log message, dropping its fields if it is too large. Never raises."""
        # Redact exception messages and hidden fields here. The core process cannot, because encoding loses their types.
        safe_fields = {key: sanitize_field(value) for key, value in fields.items()}
        message = LOG_MESSAGE + msgpack.encode(WorkerLogMessage(level, name, event, safe_fields), enc_hook=str)
        if len(message) > MESSAGE_BYTES_MAX:
            message = LOG_MESSAGE + msgpack.encode(WorkerLogMessage(level, name, event[: MESSAGE_BYTES_MAX // 8], {}))
        self._send(message)
