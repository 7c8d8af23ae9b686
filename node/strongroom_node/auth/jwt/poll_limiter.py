"""Limit how often the starts and polls of device logins reach the provider. No I/O.

They need no token, and a provider that throttles this server's client would reject everyone's logins. Only the active
node handles polls, so one limiter in memory covers the cluster. Each process limits the starts that it handles.
"""

from collections import Counter
from ipaddress import IPv6Address, IPv6Network
from typing import Final

from strongroom_node.sdk.errors import TooManyRequests

LOGINS_MAX: Final = 4096
"""Maximum number of logins that poll within one interval. Their entries take less than 1 MiB."""

_INTERVAL_FRACTION: Final = 0.9
"""The part of the interval that is enforced, because polls that are sent on time may arrive closer together."""

START_WINDOW_SECONDS: Final = 60
STARTS_PER_ADDRESS_MAX: Final = 30
STARTS_MAX: Final = 300
"""The device logins that may start within a window. People start them by hand, and one address gets only a tenth."""


class StartLimiter:
    """The device logins that one mount has started in the current window. Each needs its own code from the provider."""

    def __init__(self) -> None:
        self._window = 0.0
        self._count_by_address: Counter[str] = Counter()

    def count_start(self, address: str, now: float) -> None:
        """Count a client's login. Raises TooManyRequests if it may not start."""
        if (window := now // START_WINDOW_SECONDS) != self._window:
            self._window = window
            self._count_by_address.clear()
        address = _identify_client(address)
        if self._count_by_address[address] >= STARTS_PER_ADDRESS_MAX or self._count_by_address.total() >= STARTS_MAX:
            raise TooManyRequests("too many device logins were started; retry in a minute")
        self._count_by_address[address] += 1


def _identify_client(address: str) -> str:
    """Return the /64 network of an IPv6 address, because one host may use all of its addresses."""
    try:
        parsed = IPv6Address(address)
    except ValueError:
        return address
    return str(parsed.ipv4_mapped or IPv6Network((int(parsed), 64), strict=False))


class PollLimiter:
    """The recent polls of one mount's device logins."""

    def __init__(self) -> None:
        self._pauses: dict[bytes, tuple[float, float]] = {}  # start and end, by login ID

    def admit(self, login_id: bytes, interval_seconds: float, now: float) -> bool:
        """Return whether a poll may reach the provider, and if so, start the login's next interval."""
        start, end = self._pauses.get(login_id, (0.0, 0.0))
        if start <= now < end:
            return False
        if len(self._pauses) >= LOGINS_MAX:
            self._pauses = {key: pause for key, pause in self._pauses.items() if pause[0] <= now < pause[1]}
            if len(self._pauses) >= LOGINS_MAX:
                return False
        self._pauses[login_id] = now, now + interval_seconds * _INTERVAL_FRACTION
        return True
