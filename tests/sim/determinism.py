"""Make time, randomness and threads depend only on a seed, so that whole nodes run repeatably on one event loop.

`install` changes the process for good. Call it before importing the product, which binds some of these functions.
"""

import asyncio
import os
import random
import selectors
import time
from concurrent.futures import Future, ThreadPoolExecutor
from types import SimpleNamespace

EPOCH_SECONDS = 1_800_000_000.0
ITERATION_SECONDS = 0.00002
"""The duration of one iteration of the event loop. Without it, code that yields until a deadline would never end."""

_clock = SimpleNamespace(seconds=0.0)
_entropy = random.Random()


def install():
    """Replace the clocks and the kernel's randomness, and run the work of thread pools at once."""
    time.monotonic = time.perf_counter = lambda: _clock.now
    time.time = lambda: EPOCH_SECONDS + _clock.now
    time.thread_time = lambda: 0.0
    os.urandom = _entropy.randbytes
    os.fsync = os.fdatasync = lambda _descriptor: None  # no simulated crash loses the page cache
    ThreadPoolExecutor.submit = _run_inline
    from strongroom_cluster.disks.watch import DiskThread  # not at the top, because it binds the replaced clock

    DiskThread._submit = lambda _thread, job: job()
    DiskThread._call_after_work = _call_after_thread_delay


def run(coroutine, seed):
    """Run a coroutine on a new loop, from the same start for each seed."""
    _clock.now = 1000.0
    _entropy.seed(f"entropy {seed}")
    random.seed(seed)
    with asyncio.Runner(loop_factory=lambda: _SimulatedLoop(random.Random(f"threads {seed}"))) as runner:
        return runner.run(coroutine)


def _run_inline(_executor, work, /, *arguments, **keywords):
    future = Future()
    try:
        future.set_result(work(*arguments, **keywords))
    except Exception as error:
        future.set_exception(error)
    return future


def _call_after_thread_delay(_thread, callback):
    asyncio.get_running_loop().run_in_executor(None, int).add_done_callback(lambda _future: callback())


class _SkippingSelector(selectors.SelectSelector):
    """Advances the clock instead of waiting. No socket ever becomes ready."""

    def select(self, timeout=None):
        assert timeout is not None, "deadlock: no task is ready and no timer is set"
        _clock.now += max(timeout, ITERATION_SECONDS)
        return []


class _SimulatedLoop(asyncio.SelectorEventLoop):
    def __init__(self, rng):
        super().__init__(_SkippingSelector())
        self._rng = rng

    def run_in_executor(self, executor, work, *arguments):
        """Do the work now and report it later, so that a crash or another task can come in between."""
        finished, reported = _run_inline(executor, work, *arguments), self.create_future()

        def report():
            if reported.cancelled():
                return
            if finished.exception() is None:
                reported.set_result(finished.result())
            else:
                reported.set_exception(finished.exception())

        self.call_later(self._rng.expovariate(1 / self._rng.choice([0.001, 0.001, 0.02])), report)
        return reported
