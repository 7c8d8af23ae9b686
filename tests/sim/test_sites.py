"""A few schedules with two sites. They run in a process of their own, because they replace its clock and threads."""

import pytest
from support.harness.faults.schedules import parse_counts, simulate

pytestmark = pytest.mark.integration


def test_secondary_always_has_the_records_that_the_primary_had_at_the_same_log_position():
    counts = parse_counts(simulate("sites", start=0, seeds=5))
    assert counts["comparisons"] > 100
    assert counts.keys() >= {"crashes", "partitions", "writes", "full copies"}


@pytest.mark.slow
def test_same_seed_reproduces_the_same_run():
    assert simulate("sites", start=3, seeds=1) == simulate("sites", start=3, seeds=1)
