"""The registry of audit device types."""

from collections.abc import Callable, Mapping
from typing import Final

from strongroom_node.audit.devices import file, http, socket, syslog
from strongroom_node.audit.devices.file import Folders
from strongroom_node.audit.sink import Sink
from strongroom_node.sdk.errors import BadRequest

Make = Callable[[Mapping[str, str], Folders], Sink]

BUILTIN: Final[dict[str, Make]] = {
    "file": file.make,
    "http": http.make,
    "socket": socket.make,
    "syslog": syslog.make,
}


def make_sink(kind: str, options: Mapping[str, str], folders: Folders) -> Sink:
    """Create the sink for a device. Raises BadRequest for invalid options or an unknown type."""
    if kind not in BUILTIN:
        raise BadRequest(f'unknown backend type: "{kind[:64]}"')
    return BUILTIN[kind](options, folders)
