import itertools
import json

import pytest

from benchmarks.macro import generator
from benchmarks.macro.generator import Tally, is_whole, percentiles, run_open, share_of, turns

ANSWER = b"HTTP/1.1 200 OK\r\n\r\n"


class SlowServer:
    """One connection, each of whose requests takes a second of a clock that moves only here."""

    def __init__(self, answers=itertools.repeat(ANSWER)):
        self.now = 0.0
        self.since = None
        self.idle = [self]
        self.answers = answers

    def request(self, _caller, since):
        self.since = since

    def answered(self, seconds, *, exactly):
        assert exactly
        if self.idle:
            self.now += max(seconds, 0.0)
            return
        self.now += 1.0
        yield self, next(self.answers)


@pytest.fixture
def server(monkeypatch):
    server = SlowServer()
    monkeypatch.setattr(generator.time, "perf_counter", lambda: server.now)
    return server


def test_in_an_open_loop_a_request_that_waits_for_its_turn_is_late(server):
    tally = Tally()
    run_open(server, rate=10, count=4, tally=tally)
    assert tally.latencies == pytest.approx([1.0, 1.9, 2.8, 3.7])
    assert not tally.bad


def test_a_server_that_keeps_up_is_not_late(server):
    tally = Tally()
    run_open(server, rate=0.5, count=3, tally=tally)
    assert tally.latencies == pytest.approx([1.0, 1.0, 1.0])
    assert server.now == pytest.approx(5.0)


def test_what_was_never_answered_is_counted(server, monkeypatch):
    monkeypatch.setattr(generator, "END_SECONDS_MAX", 2.0)
    tally = Tally()
    run_open(server, rate=10, count=100, tally=tally)
    assert tally.bad == {"late": 100 - len(tally.latencies)}


def test_other_answers_than_2xx_are_counted():
    tally = Tally()
    for answer in (ANSWER, b"HTTP/1.1 503 No\r\n\r\n", b""):
        tally.note(0.1, answer)
    assert tally.bad == {"503": 1, "closed": 1}


@pytest.mark.parametrize("connections", [1, 3, 32, 200])
def test_connections_share_the_requests(connections):
    requests = [b"%d" % number for number in range(100)]
    shares = [share_of(requests, number, connections) for number in range(connections)]
    assert all(shares)
    assert {request for share in shares for request in share} == set(requests)
    if connections <= len(requests):
        assert sum(map(len, shares)) == len(requests)


def test_every_turn_has_its_number_in_as_many_bytes():
    request = json.dumps({"cas": generator.TURN}).encode()
    first, second, third = itertools.islice(turns([request, b"x", request]), 0, 7, 3)
    assert [json.loads(text)["cas"] for text in (first, second, third)] == [0, 1, 2]
    assert len(first) == len(request)


def test_percentiles_are_microseconds():
    assert percentiles([number / 1000 for number in range(1000, 0, -1)]) == {
        "p50": 501000,
        "p99": 991000,
        "p999": 1000000,
    }
    assert percentiles([])["p99"] == 0


@pytest.mark.parametrize(
    ("answer", "whole"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Le", False),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nabc", False),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nabcd", True),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nab0\r\n", False),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nab0\r\n0\r\n\r\n", True),
        (b"HTTP/1.1 204 No Content\r\n\r\n", True),
    ],
)
def test_an_answer_is_complete(answer, whole):
    assert is_whole(answer) is whole
