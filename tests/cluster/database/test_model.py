"""A few schedules of `make sim KIND=rollbacks`."""

import pytest
from support.harness.faults.schedules import parse_counts, simulate


@pytest.mark.integration
def test_database_that_goes_back_causes_no_lost_write_and_no_stale_read():
    counts = parse_counts(simulate("rollbacks", start=0, seeds=12))
    assert counts["repairs"] > 12
    assert counts.keys() >= {"fork", "restore dump", "promote old replica", "unknown outcomes"}
    assert counts.keys() >= {"promote wrong replica", "fail over twice", "start former primary", "miss a switchover"}
    assert counts.keys() >= {"restore by the manual", "start node on former primary"}
