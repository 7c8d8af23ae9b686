"""A disk that hangs, for in-process tests. The test runs the ticks of the deadline, so that it need not wait."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from support.harness.polling import wait_until

from strongroom_cluster.disks.health import SINGLE_NODE_DEADLINE_SECONDS, TICK_SECONDS
from strongroom_cluster.disks.watch import DiskWatch


@contextmanager
def blocking(target: object, method: str) -> Iterator[None]:
    """Make calls of a method block until the `with` block ends."""
    gate = threading.Event()
    original = getattr(target, method)

    def call_when_released(*arguments):
        assert gate.wait(120)
        return original(*arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(target, method, call_when_released)
        try:
            yield
        finally:
            gate.set()


def run_tick(disk_watch: DiskWatch) -> None:
    """Run the next tick now."""
    if disk_watch._timer is not None:
        disk_watch._timer.cancel()
    disk_watch._tick()


def reach_deadline(disk_watch: DiskWatch) -> None:
    """Run ticks until the operation in flight is overdue."""
    for _ in range(int(SINGLE_NODE_DEADLINE_SECONDS / TICK_SECONDS) + 2):
        run_tick(disk_watch)
    assert disk_watch.health.is_hung


async def wait_for_recovery(disk_watch: DiskWatch) -> None:
    """Wait until the operations of a single node have completed, and it has noticed that."""
    await wait_until(lambda: not disk_watch.health.operations)
    run_tick(disk_watch)
    assert not disk_watch.health.is_hung
