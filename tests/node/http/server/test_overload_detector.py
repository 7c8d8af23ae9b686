"""When the addresses of a client program count as overloading a listener."""

import pytest

from strongroom_node.http.server import overload_detector
from strongroom_node.http.server.overload_detector import (
    CLIENT_RETENTION_SECONDS,
    LOSSES_MIN,
    RETENTION_SECONDS,
    DetectorTable,
    OverloadDetector,
)


class Program:
    """A detector with a clock."""

    def __init__(self):
        self.now = 0.0
        self.detector = OverloadDetector(self.now)
        self.detector.clients["flood"] = self.now

    def run_second(self, *, timeouts=0, starts=8, address="flood", at=0.75, has_backlog=True, is_ambiguous=False):
        """Return whether the address is limited afterwards."""
        for _ in range(starts):
            self.detector.record_start(address)
        for _ in range(timeouts):
            self.detector.record_timeout(address, self.now + at, is_ambiguous=is_ambiguous)
        self.detector.has_backlog = has_backlog
        self.now += 1
        return self.detector.is_limited(address, self.now)


@pytest.mark.parametrize(
    ("second", "is_limited"),
    [
        pytest.param({"timeouts": LOSSES_MIN}, True, id="enough"),
        pytest.param({"timeouts": LOSSES_MIN - 1}, False, id="too few"),
        pytest.param({"timeouts": 20, "starts": 200}, True, id="a tenth"),
        pytest.param({"timeouts": 19, "starts": 200}, False, id="a smaller share"),
        pytest.param({"timeouts": 500, "at": 0.1}, False, id="interrupted batch"),
        pytest.param({"timeouts": 500, "has_backlog": False}, False, id="idle node"),
    ],
)
def test_limit_begins_after_a_second_with_enough_timeouts(second, is_limited):
    assert Program().run_second(**second) == is_limited


@pytest.mark.parametrize(("address", "is_limited"), [("flood", True), ("netcat", False)])
def test_possible_half_closes_count_only_for_an_address_with_a_timeout(address, is_limited):
    assert Program().run_second(timeouts=50, address=address, is_ambiguous=True) == is_limited


def test_address_counts_as_patient_again_while_others_keep_timing_out():
    program = Program()
    program.detector.record_timeout("unlucky", 0, is_ambiguous=False)
    limits = []
    for _ in range(int(CLIENT_RETENTION_SECONDS)):
        assert program.run_second(timeouts=50)
        limits.append(program.detector.is_limited("unlucky", program.now))
    assert limits == [True] * 9 + [False]


@pytest.mark.parametrize(("quiet_seconds", "count"), [(RETENTION_SECONDS - 0.1, 1), (RETENTION_SECONDS, 0)])
def test_detector_is_deleted_after_its_burst(quiet_seconds, count):
    table = DetectorTable()
    assert table.record_timeout("program", "flood", 0, is_ambiguous=False)
    table.expire(quiet_seconds)
    assert len(table) == count


def test_possible_half_close_creates_no_detector():
    table = DetectorTable()
    assert not table.record_timeout("program", "netcat", 0, is_ambiguous=True)
    assert not table
    table.record_timeout("program", "flood", 0, is_ambiguous=False)
    assert not table.record_timeout("program", "netcat", 0, is_ambiguous=True)


def test_detectors_and_their_clients_are_limited(monkeypatch):
    monkeypatch.setattr(overload_detector, "DETECTORS_MAX", 2)
    monkeypatch.setattr(overload_detector, "CLIENTS_MAX", 3)
    table = DetectorTable()
    for number in range(100):
        table.record_timeout(str(number % 7), str(number), 0, is_ambiguous=False)
    assert [len(detector.clients) for detector in table.values()] == [3, 3]
