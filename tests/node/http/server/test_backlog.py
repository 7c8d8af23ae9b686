"""When callers count as overloading a route, and how many requests they may then have in flight."""

from collections import Counter, deque

import pytest

from strongroom_node.http.server import backlog as backlog_module
from strongroom_node.http.server.backlog import (
    CLIENT_RETENTION_SECONDS,
    DIALING_SECONDS,
    IN_FLIGHT_INITIAL,
    IN_FLIGHT_MIN,
    LOSSES_MIN,
    RETENTION_SECONDS,
    Backlog,
    DetectorTable,
)

TICKS_PER_SECOND = 100


class Route:
    """A backlog with a clock."""

    def __init__(self):
        self.now = 0.0
        self.backlog = Backlog(self.now)

    def run_second(self, *, timeouts=0, rejections=0, served=8, caller="flood", is_ambiguous=False):
        start = self.now
        for _ in range(served):
            self.backlog.record_start(caller)
        self.now = start + 0.75
        for _ in range(served):
            self.backlog.record_completion(caller, self.now)
        for _ in range(timeouts):
            self.backlog.record_timeout(caller, self.now, is_ambiguous=is_ambiguous)
        for _ in range(rejections):
            self.backlog.record_loss(self.now, caller)
        self.now = start + 1
        return self.backlog.is_limited(caller, self.now)

    def fill(self, caller="flood"):
        """Start requests until one is rejected, and return their number."""
        count = 0
        while count < 1000 and not self.backlog.is_surplus(caller, self.now):
            self.backlog.record_start(caller)
            count += 1
        return count

    def measure_limit(self):
        count = self.fill()
        for _ in range(count):
            self.backlog.record_completion("flood", self.now)
        return count


@pytest.fixture
def route():
    route = Route()
    route.backlog.clients["flood"] = 0
    return route


@pytest.mark.parametrize(
    ("timeouts", "served", "is_limited"),
    [(LOSSES_MIN, 8, True), (LOSSES_MIN - 1, 8, False), (20, 200, True), (19, 200, False), (100, 0, False)],
    ids=["enough", "too few", "a tenth", "a smaller share", "no active node"],
)
def test_limit_begins_after_a_second_with_enough_timeouts(route, timeouts, served, is_limited):
    assert route.run_second(timeouts=timeouts, served=served) == is_limited


@pytest.mark.parametrize(
    ("batch_seconds", "has_lost_socket", "is_limited"),
    [(0.1, False, False), (0.2, False, True), (0.1, True, True)],
    ids=["idle node", "busy route", "backlog of handshakes"],
)
def test_cancelled_requests_start_no_limit_on_an_idle_node(route, batch_seconds, has_lost_socket, is_limited):
    for _ in range(100):
        route.backlog.record_start("flood")
    for _ in range(100):
        route.backlog.record_completion("flood", batch_seconds)
    for _ in range(30):
        route.backlog.record_timeout("flood", 0.75, is_ambiguous=False)
    if has_lost_socket:
        route.backlog.record_lost_socket(0.75)
    assert route.backlog.is_limited("flood", 1) == is_limited


def test_interrupted_batch_is_no_overload(route):
    for _ in range(IN_FLIGHT_INITIAL + 1):
        route.backlog.record_start("flood")
    route.backlog.record_completion("flood", 0)
    for _ in range(500):
        route.backlog.record_timeout("flood", 0.1, is_ambiguous=False)
    assert not route.backlog.is_limited("flood", 1)


@pytest.mark.parametrize(("caller", "is_limited"), [("flood", True), ("netcat", False)])
def test_possible_half_closes_count_only_for_a_caller_with_a_timeout(route, caller, is_limited):
    route.run_second(timeouts=LOSSES_MIN)
    assert route.run_second(timeouts=50, caller=caller, is_ambiguous=True) == is_limited


def test_patient_caller_is_never_limited(route):
    route.run_second(timeouts=50)
    assert (route.fill(), route.fill("patient")) == (IN_FLIGHT_INITIAL, 1000)


def test_caller_with_one_timeout_gets_its_share_beside_a_flood(route):
    route.backlog.record_timeout("unlucky", 0, is_ambiguous=False)
    route.run_second(timeouts=50)
    assert (route.fill(), route.fill("unlucky")) == (IN_FLIGHT_INITIAL, IN_FLIGHT_INITIAL // 2)


def test_each_of_many_callers_may_have_one_request(route):
    route.backlog.clients.update(dict.fromkeys(range(200), 0))
    route.run_second(timeouts=50)
    assert (route.fill(), set(map(route.fill, range(200)))) == (IN_FLIGHT_INITIAL, {1})


def test_caller_counts_as_patient_again_while_others_keep_timing_out(route):
    route.backlog.record_timeout("unlucky", 0, is_ambiguous=False)
    for _ in range(int(CLIENT_RETENTION_SECONDS)):
        assert "unlucky" in route.backlog.clients
        assert route.run_second(timeouts=50)
    assert route.fill("unlucky") == 1000


@pytest.mark.parametrize(("rejections", "served", "is_limited"), [(50, 100, True), (50, 0, True), (9, 100, False)])
def test_limit_lasts_while_there_is_a_surplus(route, rejections, served, is_limited):
    route.run_second(timeouts=50)
    assert [route.run_second(rejections=rejections, served=served) for _ in range(2)] == [True, is_limited]


@pytest.mark.parametrize(
    ("busy_share", "timeouts", "lost_sockets", "is_limited"),
    [(0.1, 0, 0, False), (0.2, 0, 0, True), (0.1, LOSSES_MIN, 0, False), (0.1, LOSSES_MIN, 1, True)],
    ids=["idle route", "busy route", "cancelled requests", "backlog of handshakes"],
)
def test_rejected_batches_prolong_the_limit_only_on_a_busy_route(route, busy_share, timeouts, lost_sockets, is_limited):
    route.run_second(timeouts=50)
    for _ in range(2 * 4):
        count = route.fill()
        for _ in range(100 - count):
            route.backlog.record_loss(route.now, "flood")
        for _ in range(timeouts):
            route.backlog.record_timeout("flood", route.now, is_ambiguous=False)
        for _ in range(lost_sockets):
            route.backlog.record_lost_socket(route.now)
        for _ in range(count):
            route.backlog.record_completion("flood", route.now + busy_share / 4)
        route.now += 1 / 4
    assert route.backlog.is_limited("flood", route.now) == is_limited


@pytest.mark.parametrize(("timeouts", "limits"), [(0, (200, 100)), (LOSSES_MIN, (16, 16))])
def test_growing_pool_may_have_half_a_second_of_work_and_then_half_of_its_size(route, timeouts, limits):
    route.run_second(timeouts=50)
    route.run_second(timeouts=timeouts, rejections=50, served=400)
    route.backlog.record_dial("flood", route.now)
    dialing_limit = route.measure_limit()
    route.now += DIALING_SECONDS
    assert (dialing_limit, route.measure_limit()) == limits


def test_caller_stays_limited_while_it_rebuilds_its_pool(route):
    route.run_second(timeouts=50)
    for _ in range(2 * int(CLIENT_RETENTION_SECONDS)):
        route.backlog.record_dial("flood", route.now)
        route.run_second(rejections=50, caller=None)
    assert route.backlog.is_limited("flood", route.now)


def test_limit_halves_while_clients_time_out_without_reaching_it(route):
    for _ in range(2):
        route.run_second(timeouts=50)
    assert route.measure_limit() == IN_FLIGHT_INITIAL // 2
    for _ in range(5):
        route.run_second(timeouts=50)
    assert route.measure_limit() == IN_FLIGHT_MIN


def test_limit_grows_until_requests_time_out_again(route):
    route.run_second(timeouts=50)
    for _ in range(66):
        route.run_second(rejections=50)
    limits = [route.measure_limit()]
    for _ in range(4):
        route.run_second(timeouts=50, served=64)
        limits.append(route.measure_limit())
    assert limits == [226, 113, 57, IN_FLIGHT_INITIAL, IN_FLIGHT_INITIAL]


def test_next_burst_starts_with_the_initial_limit(route):
    for _ in range(4):
        route.run_second(timeouts=50)
    for _ in range(2):
        route.run_second()
    route.run_second(timeouts=50)
    assert route.measure_limit() == IN_FLIGHT_INITIAL


def test_load_that_a_distant_active_node_can_serve_is_not_rejected_for_good(route):
    route.run_second(timeouts=50)
    latency_ticks = TICKS_PER_SECOND // 2
    started = deque([0] * latency_ticks)
    rejections = Counter()
    for tick in range(90 * TICKS_PER_SECOND):
        now = 1 + tick / TICKS_PER_SECOND
        for _ in range(started.popleft()):
            route.backlog.record_completion("flood", now)
        started.append(0)
        for _ in range(3):
            if route.backlog.is_surplus("flood", now):
                route.backlog.record_loss(now, "flood")
                rejections[int(now)] += 1
            else:
                route.backlog.record_start("flood")
                started[-1] += 1
    assert 0 < max(rejections) < 55


@pytest.mark.parametrize(("quiet_seconds", "count"), [(RETENTION_SECONDS - 0.1, 1), (RETENTION_SECONDS, 0)])
def test_detector_is_deleted_after_its_burst(quiet_seconds, count):
    table = DetectorTable(Backlog)
    assert table.record_timeout("route", "flood", 0, is_ambiguous=False)
    table.expire(quiet_seconds)
    assert len(table) == count


def test_possible_half_close_creates_no_detector():
    table = DetectorTable(Backlog)
    assert not table.record_timeout("route", "netcat", 0, is_ambiguous=True)
    assert not table
    table.record_timeout("route", "flood", 0, is_ambiguous=False)
    assert not table.record_timeout("route", "netcat", 0, is_ambiguous=True)


def test_detectors_and_their_clients_are_limited(monkeypatch):
    monkeypatch.setattr(backlog_module, "DETECTORS_MAX", 2)
    monkeypatch.setattr(backlog_module, "CLIENTS_MAX", 3)
    table = DetectorTable(Backlog)
    for number in range(100):
        table.record_timeout(number % 7, number, 0, is_ambiguous=False)
    assert [len(detector.clients) for detector in table.values()] == [3, 3]
