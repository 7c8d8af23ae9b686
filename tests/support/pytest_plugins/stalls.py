"""A pytest plugin that finds tests which fail when the machine stalls. Load it with `-p`, before `time` is used.

It advances the monotonic clock at up to two random iterations of each test's event loop, so it costs no time.
"""

import asyncio
import random
import time

import pytest

STALL_SECONDS = 1.2
STALLS_PER_TEST = 2


class StallingClock:
    def __init__(self) -> None:
        self._read = time.monotonic
        self._rng = random.Random()
        self._offset = 0.0
        self._probability = 0.0
        self._stalls_left = 0

    def __call__(self) -> float:
        return self._read() + self._offset

    def start_test(self) -> None:
        self._stalls_left = STALLS_PER_TEST
        self._probability = self._rng.choice([0.05, 0.15])

    def stall_sometimes(self) -> None:
        if self._stalls_left and self._rng.random() < self._probability:
            self._stalls_left -= 1
            self._offset += STALL_SECONDS


_clock = time.monotonic = StallingClock()
_run_once = asyncio.BaseEventLoop._run_once


def _stall_and_run_once(loop: asyncio.BaseEventLoop) -> None:
    if type(loop).time is asyncio.BaseEventLoop.time:  # other loops have a fake clock
        _clock.stall_sometimes()
    _run_once(loop)


asyncio.BaseEventLoop._run_once = _stall_and_run_once


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_logstart() -> None:
    _clock.start_test()
