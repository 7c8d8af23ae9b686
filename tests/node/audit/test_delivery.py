"""A device gets everything, in order, however often it fails and whoever restarts."""

import asyncio
import itertools
import json

import pytest

from strongroom_client.common.backoff import Backoff
from strongroom_node.audit import delivery
from strongroom_node.audit.delivery import DeviceDelivery
from strongroom_node.audit.sink import SinkFailed
from strongroom_node.audit.spool import Spool
from strongroom_node.audit.table import AuditDevice

DEVICE = AuditDevice(uuid="a" * 36, path="file/", type="file")


class FakeSink:
    """Takes lines, but for the calls that are to fail."""

    def __init__(self, *failing):
        self.taken, self.calls, self.failing, self.closed = [], 0, failing, 0

    def open(self):
        pass

    def write(self, lines):
        self.calls += 1
        if self.calls in self.failing:
            raise SinkFailed("told to")
        self.taken += [json.loads(line)["number"] for line in lines]

    def close(self):
        self.closed += 1


@pytest.fixture
def spool(tmp_path, monkeypatch):
    monkeypatch.setattr(delivery, "DELIVERY_DELAY_SECONDS", 0)
    monkeypatch.setattr(delivery, "RETRY_BACKOFF", Backoff(0))
    made = Spool(tmp_path / "audit", segment_bytes=1000)
    made.open()
    return made


def fill(spool, *numbers):
    for number in numbers:
        spool.append([(DEVICE.uuid, json.dumps({"number": number}).encode())])


async def fed(spool, sink, more=(), make=None):
    """Feed a device until it has everything."""
    one = DeviceDelivery(DEVICE, make or (lambda: sink), spool, lambda: spool.delete_before(one.position))
    task = asyncio.create_task(one.run())
    await one.wait_until_delivered()
    for number in more:
        fill(spool, number)
        one.wake()
        await one.wait_until_delivered()
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    one.close(is_gone=False)
    one._executor.shutdown(wait=True)
    return one


async def test_everything_comes_in_order_and_once(spool):
    sink = FakeSink(1, 2, 5)
    fill(spool, *range(9))
    await fed(spool, sink, more=[9, 10, 11])
    assert sink.taken == list(range(12))
    assert sink.closed


async def test_it_goes_on_where_it_was(spool):
    fill(spool, 0, 1)
    await fed(spool, FakeSink())
    fill(spool, 2, 3)
    sink = FakeSink()
    await fed(spool, sink)
    assert sink.taken == [2, 3]


async def test_a_device_that_cannot_be_made_here_lags(spool):
    """Its folder is not allowed on this node, say. When that is changed it gets all."""
    refusals = [SinkFailed("not here")] * 3
    sink = FakeSink()

    def make():
        if refusals:
            raise refusals.pop()
        return sink

    fill(spool, 0)
    await fed(spool, sink, make=make)
    assert sink.taken == [0]


async def test_lag(spool, monkeypatch):
    now = [0.0]
    monkeypatch.setattr(delivery, "monotonic", lambda: now[0])
    one = DeviceDelivery(DEVICE, FakeSink, spool, lambda: None)
    assert not one.lag_seconds
    one.wake()
    now[0] = 11.0
    one.wake()
    assert one.is_lagging
    task = asyncio.create_task(one.run())
    fill(spool, 0)
    await one.wait_until_delivered()
    assert not one.is_lagging
    task.cancel()
    one.close(is_gone=True)
    one._executor.shutdown(wait=True)
    assert not list(spool.folder.glob("*.fed"))


@pytest.mark.integration
async def test_a_device_under_load_does_not_lag(spool, monkeypatch):
    """There is always something that it does not have yet, but never for long."""
    clock = itertools.count()
    monkeypatch.setattr(delivery, "monotonic", lambda: float(next(clock)))
    lags = []

    class BusySink(FakeSink):
        def write(self, lines):
            super().write(lines)
            if len(self.taken) < 50:
                fill(spool, len(self.taken))

    sink = BusySink()
    fill(spool, 0)
    one = DeviceDelivery(DEVICE, lambda: sink, spool, lambda: lags.append(one.lag_seconds))
    task = asyncio.create_task(one.run())
    while len(sink.taken) < 50:
        await asyncio.sleep(0)
    await one.wait_until_delivered()
    task.cancel()
    one.close(is_gone=False)
    one._executor.shutdown(wait=True)
    assert max(lags) < delivery.LAGGING_SECONDS


def test_pauses_are_short_while_there_is_little_to_do_and_long_under_load():
    def settled(records_a_second):
        pause = 0.2
        for _ in range(20):
            pause = delivery.compute_delay(round(records_a_second * pause))
        return pause

    assert settled(0) == settled(100) == 0.005
    assert settled(400) < 0.02
    assert settled(1000) == settled(20_000) == 0.2
