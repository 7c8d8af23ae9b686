"""systemd notifications of readiness, reload and shutdown, for units with `Type=notify`.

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
_SOCKET_VARIABLE: Final = "NOTIFY_SOCKET"


def build_reloading_message() -> str:
    """Return the message that starts a reload. systemd pairs it with the next `READY` by its microsecond timestamp."""
    return f"RELOADING=1\nMONOTONIC_USEC={time.monotonic_ns() // 1000}"


def notify(state: str, environ: Mapping[str, str] = os.environ) -> None:
    """Send one notification datagram without blocking, and ignore errors."""
    path = environ.get(_SOCKET_VARIABLE, "")
    if not path.startswith(("/", "@")):
        return
    address = f"\0{path[1:]}" if path.startswith("@") else path  # an abstract socket has no file
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.setblocking(False)
        sender.sendto(state.encode(), address)
