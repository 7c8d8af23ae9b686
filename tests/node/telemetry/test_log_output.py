"""A stream that nothing reads blocks neither the log nor the banners."""

import os
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from strongroom_node.server.start import _print_line
from strongroom_node.telemetry.log import LogOutput, LogSettings, ServerLog

pytestmark = pytest.mark.timeout(60)


@pytest.fixture(params=["pipe", "socket"])
def ends(request, monkeypatch):
    monkeypatch.setattr("strongroom_node.telemetry.log.WRITE_TIMEOUT_SECONDS", 0)
    descriptors = os.pipe() if request.param == "pipe" else [each.detach() for each in socket.socketpair()]
    with os.fdopen(descriptors[0], "rb") as reader, os.fdopen(descriptors[1], "w") as writer:
        yield reader, writer


def fill(writer):
    os.set_blocking(writer.fileno(), False)
    with suppress(BlockingIOError):
        while True:
            os.write(writer.fileno(), bytes(4096))
    os.set_blocking(writer.fileno(), True)


def test_lines_are_dropped_and_counted_until_the_reader_returns(ends):
    reader, writer = ends
    os.set_blocking(reader.fileno(), False)
    log = ServerLog(LogSettings(), writer)
    fill(writer)
    _print_line("banner", writer)
    for event in ("delayed", "lost", "lost"):
        log.write("info", "core", event, {})
    assert (log.lines_lost, log.output.is_blocked) == (2, True)
    reader.read()
    assert not log.output.is_blocked
    for event in ("resumed", "next"):
        log.write("info", "core", event, {})
    assert [line.split()[-1] for line in reader.read().splitlines()] == [
        b"delayed",
        b"resumed",
        b"lines_lost=2",
        b"next",
    ]


def test_line_that_exceeds_the_buffer_does_not_block(ends):
    output = LogOutput(ends[1])
    output.write("x" * (1 << 21))
    assert output.is_blocked


def test_burst_loses_nothing_while_the_stream_is_read(ends, monkeypatch):
    monkeypatch.setattr("strongroom_node.telemetry.log.WRITE_TIMEOUT_SECONDS", 60)
    reader, writer = ends
    output = LogOutput(writer)
    line = "x" * 100_000 + "\n"
    with ThreadPoolExecutor() as pool, writer:
        received = pool.submit(reader.read)
        for _ in range(5):
            output.write(line)
    assert received.result().decode() == line * 5
