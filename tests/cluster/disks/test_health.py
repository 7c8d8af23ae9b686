"""When a disk counts as hung or slow, and when it has recovered."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.disks.health import TICK_SECONDS, DiskHealth, get_deadline_seconds


def run_ticks(health, seconds, *, has_peers=True):
    for _ in range(round(seconds / TICK_SECONDS)):
        health.tick(has_peers=has_peers)


def run_operation(health, seconds, *, has_peers=True):
    health.record_start("journal")
    run_ticks(health, seconds + TICK_SECONDS, has_peers=has_peers)
    health.record_end("journal")


@given(st.lists(st.integers(0, 45), max_size=4), st.booleans())
def test_disk_is_hung_only_if_one_operation_reaches_the_deadline(tick_counts, has_peers):
    health = DiskHealth()
    for tick_count in tick_counts:
        run_operation(health, tick_count * TICK_SECONDS, has_peers=has_peers)
    longest_seconds = max(tick_counts, default=0) * TICK_SECONDS
    assert bool(health.timeout_count) == (longest_seconds >= get_deadline_seconds(has_peers=has_peers))


def test_operation_that_hangs_is_named_although_others_complete():
    health = DiskHealth()
    health.record_start("audit spool")
    for _ in range(30):
        run_operation(health, 0)
    assert (health.is_hung, health.hung_operation, health.timeout_count) == (True, "audit spool", 1)


@pytest.mark.parametrize("has_peers", [True, False])
def test_node_with_peers_recovers_only_when_an_operation_meets_its_deadline(has_peers):
    health = DiskHealth()
    run_operation(health, 12, has_peers=has_peers)
    run_ticks(health, 1, has_peers=has_peers)
    assert health.is_hung is has_peers
    health.record_instant()
    run_ticks(health, TICK_SECONDS, has_peers=has_peers)
    assert (health.is_hung, health.hung_operation) == (False, "")


@pytest.mark.parametrize(("durations", "latency_seconds"), [([0, 0, 0, 3, 3], 0), ([0, 0, 3, 3, 3], 3)])
def test_latency_ignores_two_outliers(durations, latency_seconds):
    health = DiskHealth()
    for seconds in durations:
        run_operation(health, seconds)
    assert health.latency_seconds == latency_seconds
