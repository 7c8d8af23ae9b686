"""Clocks that a test controls: `FakeClock` for the server, and the others for the `Clock` of the client."""

import asyncio

from support.harness.polling import wait_until


class FakeClock:
    """A callable that returns seconds, which pass only when the test advances them."""

    def __init__(self, now: float = 1_700_000_000.0) -> None:
        self.now = now

    def __call__(self) -> float:
        return self.now

    def advance(self, seconds: float) -> None:
        self.now += seconds


class InstantClock:
    """Skips every sleep and records it, for code that has only one sleeper, such as retries."""

    def __init__(self, jitter: float = 0.0) -> None:
        self.now, self.jitter, self.sleeps = 1000.0, jitter, []

    def monotonic(self) -> float:
        return self.now

    def time(self) -> float:
        return 1_800_000_000 + self.now

    def random(self) -> float:
        return self.jitter

    async def sleep(self, seconds: float) -> None:
        self.sleeps.append(seconds)
        self.now += seconds
        await asyncio.sleep(0)


class ManualClock(InstantClock):
    """Wakes sleepers when `advance` or `skip` reaches their deadline."""

    def __init__(self, jitter: float = 0.0) -> None:
        super().__init__(jitter)
        self._sleepers: dict[asyncio.Future[None], float] = {}

    @property
    def delays(self) -> list[float]:
        """The remaining seconds of each sleeper, shortest first."""
        return sorted(deadline - self.now for future, deadline in self._sleepers.items() if not future.done())

    async def sleep(self, seconds: float) -> None:
        future = asyncio.get_running_loop().create_future()
        self._sleepers[future] = self.now + seconds
        self.advance(0)
        try:
            await future
        finally:
            del self._sleepers[future]

    def advance(self, seconds: float) -> None:
        self.now += seconds
        for future, deadline in self._sleepers.items():
            if deadline <= self.now + 1e-9 and not future.done():
                future.set_result(None)

    async def skip(self, seconds: float) -> None:
        """Wait until a sleeper has `seconds` left, and advance to its deadline."""
        await wait_until(lambda: any(abs(delay - seconds) < 1e-6 for delay in self.delays))
        self.advance(seconds)
