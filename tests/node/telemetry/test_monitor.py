"""The log stream of `sys/monitor`."""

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


async def test_stream_delivers_lines_from_any_thread_until_it_is_closed(log):
    thresholds = []
    stream = LogStream(log, "debug", format_standard_line, lambda: thresholds.append(log.lowest_threshold))
    chunks = aiter(stream)
    log.write("error", "core", "before", {})
    assert await anext(chunks) == b""
    writer = threading.Thread(target=log.write, args=("debug", "core", "hello", {"n": 1}))
    writer.start()
    writer.join()
    assert await anext(chunks) == b"1970-01-01T00:00:00.000Z [DEBUG] core: hello: n=1\n"
    stream.close()
    stream.close()
    await chunks.aclose()
    assert thresholds == [10, 30]


async def test_idle_stream_yields_empty_chunks(log, monkeypatch):
    monkeypatch.setattr(monitor, "KEEPALIVE_INTERVAL_SECONDS", 0.0)
    stream = LogStream(log, "info", format_standard_line, lambda: None)
    chunks = aiter(stream)
    assert [await anext(chunks), await anext(chunks)] == [b"", b""]
    stream.close()


@pytest.mark.parametrize("loop_iterations", range(4))
async def test_reader_can_be_cancelled_while_a_line_is_delivered(log, loop_iterations):
    async def read():
        async for _ in LogStream(log, "info", format_standard_line, lambda: None):
            pass

    read_task = asyncio.create_task(read())
    await asyncio.sleep(0)
    log.write("info", "core", "event", {})
    for _ in range(loop_iterations):
        await asyncio.sleep(0)
    read_task.cancel()
    done, _ = await asyncio.wait([read_task], timeout=10)
    read_task.cancel()
    assert done


async def test_lines_are_dropped_for_a_slow_reader_and_the_number_dropped_is_reported(log, monkeypatch):
    monkeypatch.setattr(monitor, "LINES_MAX", 2)
    stream = LogStream(log, "info", format_standard_line, lambda: None)
    chunks = aiter(stream)
    await anext(chunks)
    for number in range(5):
        log.write("info", "core", f"m{number}", {})
    first = await anext(chunks)
    log.write("info", "core", "next", {})
    second = await anext(chunks)
    stream.close()
    assert [line.rpartition(b" ")[2] for line in first.splitlines()] == [b"m0", b"m1"]
    assert b"log lines dropped because the monitor client is too slow: count=3\n" in second
    assert second.endswith(b"core: next\n")
