"""Limit how often a device login's polls reach the provider. No I/O.

Polls need no token, and a provider that throttles this server's client would reject everyone's logins. Only the active
node handles polls, so one limiter in memory covers the cluster.
"""

from typing import Final

LOGINS_MAX: Final = 4096
"""Maximum number of logins that poll within one interval. Their entries take less than 1 MiB."""

_INTERVAL_FRACTION: Final = 0.9
"""The part of the interval that is enforced, because polls that are sent on time may arrive closer together."""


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
