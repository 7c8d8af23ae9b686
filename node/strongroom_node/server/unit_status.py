"""Report a node's state to `systemctl status`, and the liveness of its event loop to systemd's watchdog.

See docs/design/seals.md#supervision-by-systemd.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.process.notify import build_status_message, notify
from strongroom_node.registration.registry import ServiceState
from strongroom_storage.aligned_timers import sleep_aligned

WATCHDOG_VARIABLE: Final = "STRONGROOM_WATCHDOG_SECONDS"
REPORT_INTERVAL_SECONDS: Final = 1.0
WATCHDOG_SECONDS_MIN: Final = 10
"""Twice the stall that a leader survives. This also rejects a small number that was meant as minutes."""


def read_watchdog_seconds(environ: Mapping[str, str]) -> int:
    """Return the timeout that the server sets, or 0 to leave the unit's own `WatchdogSec`. Raises ConfigInvalid."""
    text = environ.get(WATCHDOG_VARIABLE, "").strip() or "0"
    if not text.isdecimal() or 0 < int(text) < WATCHDOG_SECONDS_MIN:
        raise ConfigInvalid(f"{WATCHDOG_VARIABLE} must be 0, or a whole number of at least {WATCHDOG_SECONDS_MIN}")
    return 0 if environ.get("WATCHDOG_USEC") else int(text)


def format_status(state: ServiceState, notes: Iterable[str]) -> str:
    """Return the node's role, followed by the notes that are not empty."""
    if not state.is_initialized:
        role = "not initialized"
    elif state.is_sealed:
        role = "sealed"
    else:
        role = "active" if state.is_active else "standby"
    return "; ".join([role, *filter(None, notes)])


async def report_status(read_status: Callable[[], str], watchdog_seconds: int) -> None:
    """Arm the watchdog, and send keep-alive messages and the status until canceled.

    Keep-alive messages ignore the node's health, because a restart cures neither a seal nor a lost quorum.
    """
    keep_alive = "WATCHDOG=1"
    if watchdog_seconds:  # in every message, because a datagram can be dropped
        keep_alive += f"\nWATCHDOG_USEC={watchdog_seconds * 1_000_000}"
    while True:
        notify(keep_alive)  # separately, in case the status cannot be read
        notify(build_status_message(read_status()))
        await sleep_aligned(REPORT_INTERVAL_SECONDS)
