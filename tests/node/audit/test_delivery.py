"""A device receives every record in order, despite failures and restarts."""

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
    """Accepts lines, except on the calls whose numbers are in `failing`."""

    def __init__(self, *failing):
        self.received, self.calls, self.failing, self.closed = [], 0, failing, 0

    def open(self):
        pass

    def write(self, block):
        self.calls += 1
        if self.calls in self.failing:
            raise SinkFailed("told to")
        self.received += [json.loads(line)["number"] for line in block.splitlines()]

    def close(self):
        self.closed += 1


@pytest.fixture
def spool(tmp_path, monkeypatch):
    monkeypatch.setattr(delivery, "DELIVERY_DELAY_SECONDS", 0)
    monkeypatch.setattr(delivery, "RETRY_BACKOFF", Backoff(0))
    spool = Spool(tmp_path / "audit", segment_bytes=1000)
    spool.open()
    return spool


def fill(spool, *numbers):
    for number in numbers:
        spool.append([(DEVICE.uuid, json.dumps({"number": number}).encode())])


async def deliver_all(spool, sink, later_numbers=(), create_sink=None):
    """Run a delivery until the device has every record."""
    device_delivery = DeviceDelivery(
        DEVICE, create_sink or (lambda: sink), spool, lambda: spool.delete_before(device_delivery.position)
    )
    task = asyncio.create_task(device_delivery.run())
    await device_delivery.wait_until_delivered()
    for number in later_numbers:
        fill(spool, number)
        device_delivery.wake()
        await device_delivery.wait_until_delivered()
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    device_delivery.close(is_disabled=False)
    device_delivery._executor.shutdown(wait=True)
    return device_delivery


async def test_records_are_delivered_in_order_and_once_despite_failures(spool):
    sink = FakeSink(1, 2, 5)
    fill(spool, *range(9))
    await deliver_all(spool, sink, later_numbers=[9, 10, 11])
    assert sink.received == list(range(12))
    assert sink.closed


async def test_delivery_resumes_at_its_stored_position(spool):
    fill(spool, 0, 1)
    await deliver_all(spool, FakeSink())
    fill(spool, 2, 3)
    sink = FakeSink()
    await deliver_all(spool, sink)
    assert sink.received == [2, 3]


async def test_delivery_is_retried_until_the_sink_can_be_created(spool):
    """For example, its directory is not allowed on this node until the configuration changes."""
    errors = [SinkFailed("not here")] * 3
    sink = FakeSink()

    def create_sink():
        if errors:
            raise errors.pop()
        return sink

    fill(spool, 0)
    await deliver_all(spool, sink, create_sink=create_sink)
    assert sink.received == [0]


async def test_device_is_lagging_until_it_catches_up(spool, monkeypatch):
    now = [0.0]
    monkeypatch.setattr(delivery, "monotonic", lambda: now[0])
    device_delivery = DeviceDelivery(DEVICE, FakeSink, spool, lambda: None)
    assert not device_delivery.lag_seconds
    device_delivery.wake()
    now[0] = 11.0
    device_delivery.wake()
    assert device_delivery.is_lagging
    task = asyncio.create_task(device_delivery.run())
    fill(spool, 0)
    await device_delivery.wait_until_delivered()
    assert not device_delivery.is_lagging
    task.cancel()
    device_delivery.close(is_disabled=True)
    device_delivery._executor.shutdown(wait=True)
    assert not list(spool.directory.glob("*.fed"))


@pytest.mark.integration
async def test_device_that_keeps_up_under_load_is_not_reported_as_lagging(spool, monkeypatch):
    """The device always has undelivered records, but none of them is old."""
    clock = itertools.count()
    monkeypatch.setattr(delivery, "monotonic", lambda: float(next(clock)))
    lags = []

    class BusySink(FakeSink):
        def write(self, block):
            super().write(block)
            if len(self.received) < 50:
                fill(spool, len(self.received))

    sink = BusySink()
    fill(spool, 0)
    device_delivery = DeviceDelivery(DEVICE, lambda: sink, spool, lambda: lags.append(device_delivery.lag_seconds))
    task = asyncio.create_task(device_delivery.run())
    while len(sink.received) < 50:
        await asyncio.sleep(0)
    await device_delivery.wait_until_delivered()
    task.cancel()
    device_delivery.close(is_disabled=False)
    device_delivery._executor.shutdown(wait=True)
    assert max(lags) < delivery.LAG_THRESHOLD_SECONDS


def list_delays(rate, start, interval, count, **load):
    """Return the delays after `count` deliveries, when a new record is ready `interval` after each at the latest."""
    now, delays = start, []
    for _ in range(count):
        delays.append(rate.record_delivery(now, **load))
        now += max(delays[-1], interval)
    return delays


@pytest.mark.parametrize("requests_per_second", [10, 100, 20_000])
def test_steady_load_is_delivered_five_times_a_second_after_a_burst(requests_per_second):
    delays = list_delays(delivery.DeliveryRateLimiter(), 100.0, 1 / requests_per_second, 100)
    assert set(delays[: delivery.BURST_DELIVERIES]) == {0.005}
    assert delays[-1] == pytest.approx(0.2)
    assert max(delays) <= 0.2


def test_steady_light_load_is_delivered_twice_a_second_after_a_burst():
    rate = delivery.DeliveryRateLimiter()
    delays = list_delays(rate, 100.0, 0.03, 100, is_load_light=True)
    assert set(delays[: delivery.BURST_DELIVERIES]) == {0.005}
    assert delays[-1] == pytest.approx(0.5)
    assert max(delays) <= 0.5
    assert rate.record_delivery(100.0 + sum(delays)) <= 0.2


def test_delivery_delay_returns_to_its_minimum_when_the_request_rate_drops():
    rate = delivery.DeliveryRateLimiter()
    list_delays(rate, 100.0, 0.0, 30)
    assert set(list_delays(rate, 102.0, 1.0, 100)) == {0.005}
