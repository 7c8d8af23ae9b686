"""The registry of audit device types."""

from collections.abc import Callable, Mapping
from typing import Final

from strongroom_node.audit.devices import file, http, socket, syslog
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.sink import Sink
from strongroom_node.sdk.errors import BadRequest

SinkFactory = Callable[[Mapping[str, str], AllowedDirectories], Sink]

BUILTIN: Final[dict[str, SinkFactory]] = {
    "file": file.create_sink,
    "http": http.create_sink,
    "socket": socket.create_sink,
    "syslog": syslog.create_sink,
}


def create_sink(kind: str, options: Mapping[str, str], directories: AllowedDirectories) -> Sink:
    """Create the sink for a device. Raises BadRequest for invalid options or an unknown type."""
    if kind not in BUILTIN:
        raise BadRequest(f'unknown backend type: "{kind[:64]}"')
    return BUILTIN[kind](options, directories)
