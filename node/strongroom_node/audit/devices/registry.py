"""The registry of audit device types."""

from collections.abc import Callable, Mapping
from typing import Final

import structlog

from strongroom_node.audit.devices import file, http, socket, syslog
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.files.rotation import ROTATION_OPTIONS, remove_rotation_options
from strongroom_node.audit.options import parse_entry_format, parse_flag
from strongroom_node.audit.sink import Sink
from strongroom_node.audit.table import AuditDevice
from strongroom_node.sdk.errors import BadRequest

_log = structlog.get_logger("audit")

SinkFactory = Callable[[Mapping[str, str], AllowedDirectories], Sink]

BUILTIN: Final[dict[str, SinkFactory]] = {
    "file": file.create_sink,
    "http": http.create_sink,
    "socket": socket.create_sink,
    "syslog": syslog.create_sink,
}

COMMON_OPTIONS: Final = frozenset({"elide_list_responses", "format", "hmac_accessor", "log_raw", "prefix", "skip_test"})
OPTIONS: Final = {
    "file": frozenset({"file_path", "mode", "path"}) | ROTATION_OPTIONS,
    "http": frozenset({"ca_cert", "headers", "uri"}),
    "socket": frozenset({"address", "socket_type", "write_timeout"}),
    "syslog": frozenset({"facility", "tag"}),
}
"""The options that each type has besides the common ones."""


def create_sink(kind: str, options: Mapping[str, str], directories: AllowedDirectories) -> Sink:
    """Create the sink for a device. Raises BadRequest for invalid options or an unknown type."""
    if kind not in BUILTIN:
        raise BadRequest(f'unknown backend type: "{kind[:64]}"')
    return BUILTIN[kind](options, directories)


def create_device_sink(device: AuditDevice, directories: AllowedDirectories) -> Sink:
    """Create the sink that receives an enabled device's records. Raises BadRequest."""
    if device.type != "file":
        return create_sink(device.type, device.options, directories)
    options = device.options
    try:
        file.parse_rotation(options)
    except BadRequest as error:  # release 0.5.0 stores any value, and such a device must keep working
        _log.error(
            "audit device has invalid rotation options, and does not rotate", device=device.path, reason=str(error)
        )
        options = remove_rotation_options(options)
    return file.create_sink(options, directories, device.salt)


def check_options(kind: str, options: Mapping[str, str], directories: AllowedDirectories) -> None:
    """Validate a device's options without opening it. Raises BadRequest."""
    parse_entry_format(options)
    parse_flag(options, "skip_test")
    if kind == "http":
        http.parse_options(options)  # only parse, because creating an HTTP sink requires an event loop
    else:
        create_sink(kind, options, directories)
