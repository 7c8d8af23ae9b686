"""The log as a stream."""

import asyncio
import io
import threading

import pytest

from strongroom_node.telemetry import monitor
from strongroom_node.telemetry.log import LogSettings, ServerLog
from strongroom_node.telemetry.log_format import format_standard_line
from strongroom_node.telemetry.monitor import LogStream


@pytest.fixture
def log():
    return ServerLog(LogSettings(level="warn"), io.StringIO(), lambda: 0.0)


async def test_lines_come_from_any_thread_until_the_reader_leaves(log):
    changes = []
    stream = LogStream(log, "debug", format_standard_line, lambda: changes.append(log.lowest_threshold))
    pieces = aiter(stream)
    log.write("error", "core", "before", {})
    assert await anext(pieces) == b""
    writer = threading.Thread(target=log.write, args=("debug", "core", "hello", {"n": 1}))
    writer.start()
    writer.join()
    assert await anext(pieces) == b"1970-01-01T00:00:00.000Z [DEBUG] core: hello: n=1\n"
    stream.close()
    stream.close()
    await pieces.aclose()
    assert changes == [10, 30]


async def test_silence_is_an_empty_piece(log, monkeypatch):
    monkeypatch.setattr(monitor, "SILENCE_SECONDS", 0.0)
    stream = LogStream(log, "info", format_standard_line, lambda: None)
    pieces = aiter(stream)
    assert [await anext(pieces), await anext(pieces)] == [b"", b""]
    stream.close()


@pytest.mark.parametrize("turns", range(4))
async def test_a_reader_is_sent_away_also_amid_a_line(log, turns):
    async def read():
        async for _ in LogStream(log, "info", format_standard_line, lambda: None):
            pass

    reading = asyncio.create_task(read())
    await asyncio.sleep(0)
    log.write("info", "core", "event", {})
    for _ in range(turns):
        await asyncio.sleep(0)
    reading.cancel()
    done, _ = await asyncio.wait([reading], timeout=10)
    reading.cancel()
    assert done


async def test_a_slow_reader_loses_lines_and_learns_how_many(log, monkeypatch):
    monkeypatch.setattr(monitor, "LINES_MAX", 2)
    stream = LogStream(log, "info", format_standard_line, lambda: None)
    pieces = aiter(stream)
    await anext(pieces)
    for number in range(5):
        log.write("info", "core", f"m{number}", {})
    first = await anext(pieces)
    log.write("info", "core", "next", {})
    second = await anext(pieces)
    stream.close()
    assert [line.rpartition(b" ")[2] for line in first.splitlines()] == [b"m0", b"m1"]
    assert b"lines dropped, their reader is slow: count=3\n" in second
    assert second.endswith(b"core: next\n")
