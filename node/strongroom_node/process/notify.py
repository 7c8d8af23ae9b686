"""systemd notifications of readiness, status, reload and shutdown, for units with `Type=notify`.

See sd_notify(3). Without systemd, or in another type of unit, nothing is sent.
"""

import contextlib
import os
import socket
import time
from collections.abc import Mapping
from typing import Final

READY: Final = "READY=1"
STOPPING: Final = "STOPPING=1"
SOCKET_VARIABLE: Final = "NOTIFY_SOCKET"
_STATUS_CHARACTERS_MAX: Final = 1000  # systemd drops a datagram above 4,096 bytes


def build_status_message(status: str) -> str:
    """Return the message that sets the text in `systemctl status`. A line break would start another command."""
    return "STATUS=" + "".join(char if char.isprintable() else " " for char in status[:_STATUS_CHARACTERS_MAX])


def build_reloading_message() -> str:
    """Return the message that starts a reload. systemd pairs it with the next `READY` by its microsecond timestamp."""
    return f"RELOADING=1\nMONOTONIC_USEC={time.monotonic_ns() // 1000}"


def notify(state: str, environ: Mapping[str, str] = os.environ) -> None:
    """Send one notification datagram without blocking, and ignore errors."""
    path = environ.get(SOCKET_VARIABLE, "")
    if not path.startswith(("/", "@")):
        return
    address = f"\0{path[1:]}" if path.startswith("@") else path  # an abstract socket has no file
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.setblocking(False)
        sender.sendto(state.encode(), address)
