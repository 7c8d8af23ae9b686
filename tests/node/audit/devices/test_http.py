"""The HTTP audit device, against a collector that accepts, rejects or fails."""

import asyncio
import json
from contextlib import nullcontext

import pytest
from support.fakes.vault import running_fake
from support.harness.polling import wait_until

from strongroom_node.audit.devices import http
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.sink import SinkFailed
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration


@pytest.fixture
def collector():
    with running_fake() as fake:
        yield fake


def create_sink(collector, **options):
    return http.create_sink({"uri": f"{collector.address}/v1/logs", **options}, AllowedDirectories())


async def test_records_are_sent_in_batches_with_the_configured_headers(collector, monkeypatch):
    monkeypatch.setattr(http, "BODY_BYTES_MAX", 10)
    collector.add_response("POST", "logs", status=204)
    sink = create_sink(collector, headers=json.dumps({"Authorization": ["Bearer x"]}), prefix="-")
    await asyncio.to_thread(sink.write, b"1234\n5678\n" + b"9" * 99 + b"\n")
    assert [request.body for request in collector.requests] == [b"-1234\n-5678\n", b"-" + b"9" * 99 + b"\n"]
    assert collector.requests[0].headers["Authorization"] == "Bearer x"


async def test_accepted_batch_is_not_sent_again(collector, monkeypatch):
    monkeypatch.setattr(http, "BODY_BYTES_MAX", 1)
    for status in (200, 500, 200):
        collector.add_response("POST", "logs", status=status)
    sink = create_sink(collector)
    with pytest.raises(SinkFailed, match="status 500"):
        await asyncio.to_thread(sink.write, b"1\n2\n")
    await asyncio.to_thread(sink.write, b"1\n2\n3\n")
    assert [request.body for request in collector.requests] == [b"1\n", b"2\n", b"2\n", b"3\n"]


@pytest.mark.parametrize(
    ("status", "is_accepted"), [(200, True), (400, True), (307, False), (401, False), (404, False), (500, False)]
)
async def test_collector_is_probed_when_the_device_opens(collector, status, is_accepted):
    collector.add_response("POST", "logs", status=status)
    with nullcontext() if is_accepted else pytest.raises(SinkFailed):
        await asyncio.to_thread(create_sink(collector).open)


@pytest.mark.parametrize(
    "options",
    [
        {"uri": ""},
        {"uri": "file:///etc/passwd"},
        {"uri": "http://user:password@host/"},
        {"uri": "http://["},
        {"headers": "x"},
        {"headers": '{"a": 1}'},
        {"headers": '{"a": "b\\r\\nc: d"}'},
        {"ca_cert": "nonsense"},
    ],
)
async def test_invalid_http_options_are_rejected(options):
    with pytest.raises(BadRequest):
        http.create_sink({"uri": "http://127.0.0.1/", **options}, AllowedDirectories())


async def test_deliveries_share_a_connection_until_the_sink_is_closed(collector):
    collector.keeps_alive = True
    collector.add_response("POST", "logs", status=204)
    sink = create_sink(collector)
    for _ in range(2):
        await asyncio.to_thread(sink.write, b"1\n")
    assert collector.connection_count == 1
    await asyncio.to_thread(sink.close)
    await wait_until(lambda: collector.closed_count == 1)
