"""A collector that answers well, badly or not at all."""

import asyncio
import json
from contextlib import nullcontext

import pytest
from support.fakes.vault import running_fake

from strongroom_node.audit.devices import http
from strongroom_node.audit.devices.file import AllowedDirectories
from strongroom_node.audit.sink import SinkFailed
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration


@pytest.fixture
def collector():
    with running_fake() as fake:
        yield fake


def sink(collector, **options):
    return http.create_sink({"uri": f"{collector.address}/v1/logs", **options}, AllowedDirectories())


async def test_records_come_in_groups(collector, monkeypatch):
    monkeypatch.setattr(http, "BODY_BYTES_MAX", 10)
    collector.answer("POST", "logs", status=204)
    made = sink(collector, headers=json.dumps({"Authorization": ["Bearer x"]}), prefix="-")
    await asyncio.to_thread(made.write, [b"1234", b"5678", b"9" * 99])
    assert [asked.body for asked in collector.asked] == [b"-1234\n-5678\n", b"-" + b"9" * 99 + b"\n"]
    assert collector.asked[0].headers["Authorization"] == "Bearer x"


async def test_what_was_taken_is_not_sent_again(collector, monkeypatch):
    monkeypatch.setattr(http, "BODY_BYTES_MAX", 1)
    for status in (200, 500, 200):
        collector.answer("POST", "logs", status=status)
    made = sink(collector)
    with pytest.raises(SinkFailed, match="status 500"):
        await asyncio.to_thread(made.write, [b"1", b"2"])
    await asyncio.to_thread(made.write, [b"1", b"2", b"3"])
    assert [asked.body for asked in collector.asked] == [b"1\n", b"2\n", b"2\n", b"3\n"]


@pytest.mark.parametrize(
    ("status", "is_good"), [(200, True), (400, True), (307, False), (401, False), (404, False), (500, False)]
)
async def test_a_collector_is_tried_first(collector, status, is_good):
    collector.answer("POST", "logs", status=status)
    with nullcontext() if is_good else pytest.raises(SinkFailed):
        await asyncio.to_thread(sink(collector).open)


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
async def test_options_that_are_refused(options):
    with pytest.raises(BadRequest):
        http.create_sink({"uri": "http://127.0.0.1/", **options}, AllowedDirectories())
