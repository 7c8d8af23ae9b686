"""A cache of a provider's answers, so that a flood of logins causes no flood of requests."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, Generic, TypeVar

from strongroom_node.sdk.errors import UpstreamFailed
from strongroom_node.sdk.web import WebFailed

FRESH_SECONDS: Final = 600.0
"""A key that the provider has withdrawn is trusted so long at most, while the provider answers."""
KEPT_SECONDS: Final = 3600.0
"""While it does not answer, what it said last is good for so long."""
PAUSE_SECONDS: Final = 5.0
"""Between two questions, whatever is asked of us: made-up keys in tokens make us ask twelve times a minute at most."""

T = TypeVar("T")


class Remembered(Generic[T]):
    """One answer of one provider. `ask` gets it and may raise WebFailed; `now` gives Unix seconds."""

    def __init__(self, ask: Callable[[], Awaitable[T]], now: Callable[[], float]) -> None:
        """Nothing is asked before it is needed."""
        self._ask = ask
        self._now = now
        self._known: T | None = None
        self._known_at = self._asked_at = -KEPT_SECONDS
        self._failure = ""
        self._asking = asyncio.Lock()

    @property
    def cached(self) -> T | None:
        """The latest response, however old it is."""
        return self._known

    async def get(self, is_enough: Callable[[T], bool] = lambda _: True) -> T:
        """The answer; a new one if it is old or not enough, unless that was asked for just now.

        Raises UpstreamFailed if there is none, or only one that is too old.
        """
        known = self._good()
        lacks = known is None or not is_enough(known)
        is_old = self._now() - self._known_at >= FRESH_SECONDS
        if lacks or (is_old and not self._asking.locked()):
            async with self._asking:  # who waited here finds what the first one got
                if abs(self._now() - self._asked_at) >= PAUSE_SECONDS:
                    await self._renew()
        known = self._good()
        if known is None:
            raise UpstreamFailed(f"the provider cannot be asked: {self._failure}")
        return known

    def _good(self) -> T | None:
        """The last answer, unless it is too old to be used."""
        return self._known if self._now() - self._known_at < KEPT_SECONDS else None

    async def _renew(self) -> None:
        try:
            self._known, self._known_at = await self._ask(), self._now()
        except WebFailed as error:
            self._failure = str(error)
        finally:
            self._asked_at = self._now()
