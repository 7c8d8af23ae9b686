import itertools
import json

import pytest

from benchmarks.macro import generator
from benchmarks.macro.generator import (
    Tally,
    compute_percentiles,
    cycle_requests,
    is_complete_response,
    run_open,
    select_requests,
)

RESPONSE = b"HTTP/1.1 200 OK\r\n\r\n"


class SlowServer:
    """One connection on a fake clock, where each request takes a second."""

    def __init__(self, responses=itertools.repeat(RESPONSE)):
        self.now = 0.0
        self.since = None
        self.idle = [self]
        self.responses = responses

    def send_next(self, _caller, since):
        self.since = since

    def poll_responses(self, seconds, *, exactly):
        assert exactly
        if self.idle:
            self.now += max(seconds, 0.0)
            return
        self.now += 1.0
        yield self, next(self.responses)


@pytest.fixture
def server(monkeypatch):
    server = SlowServer()
    monkeypatch.setattr(generator.time, "perf_counter", lambda: server.now)
    return server


def test_open_loop_latency_includes_waiting_for_an_idle_connection(server):
    tally = Tally()
    run_open(server, rate=10, count=4, tally=tally)
    assert tally.latencies == pytest.approx([1.0, 1.9, 2.8, 3.7])
    assert not tally.bad


def test_open_loop_adds_no_latency_when_the_server_keeps_up(server):
    tally = Tally()
    run_open(server, rate=0.5, count=3, tally=tally)
    assert tally.latencies == pytest.approx([1.0, 1.0, 1.0])
    assert server.now == pytest.approx(5.0)


def test_requests_without_a_response_are_counted_as_late(server, monkeypatch):
    monkeypatch.setattr(generator, "DRAIN_SECONDS_MAX", 2.0)
    tally = Tally()
    run_open(server, rate=10, count=100, tally=tally)
    assert tally.bad == {"late": 100 - len(tally.latencies)}


def test_non_2xx_responses_are_counted_by_status():
    tally = Tally()
    for response in (RESPONSE, b"HTTP/1.1 503 No\r\n\r\n", b""):
        tally.record(0.1, response)
    assert tally.bad == {"503": 1, "closed": 1}


@pytest.mark.parametrize("connections", [1, 3, 32, 200])
def test_requests_are_distributed_over_the_connections(connections):
    requests = [b"%d" % number for number in range(100)]
    shares = [select_requests(requests, number, connections) for number in range(connections)]
    assert all(shares)
    assert {request for share in shares for request in share} == set(requests)
    if connections <= len(requests):
        assert sum(map(len, shares)) == len(requests)


def test_iteration_number_replaces_the_placeholder_without_changing_the_request_length():
    request = json.dumps({"cas": generator.PASS_PLACEHOLDER}).encode()
    first, second, third = itertools.islice(cycle_requests([request, b"x", request]), 0, 7, 3)
    assert [json.loads(text)["cas"] for text in (first, second, third)] == [0, 1, 2]
    assert len(first) == len(request)


def test_latency_percentiles_are_computed_in_microseconds():
    assert compute_percentiles([number / 1000 for number in range(1000, 0, -1)]) == {
        "p50": 501000,
        "p99": 991000,
        "p999": 1000000,
    }
    assert compute_percentiles([])["p99"] == 0


@pytest.mark.parametrize(
    ("response", "is_complete"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Le", False),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nabc", False),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nabcd", True),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nab0\r\n", False),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nab0\r\n0\r\n\r\n", True),
        (b"HTTP/1.1 204 No Content\r\n\r\n", True),
    ],
)
def test_http_response_is_classified_as_complete_or_partial(response, is_complete):
    assert is_complete_response(response) is is_complete
