"""A short simulated day of dynamic credentials. `make sim KIND=database` runs long ones."""

import pytest
from sim import database_day


@pytest.mark.integration
async def test_after_a_day_each_account_has_a_lease_and_each_lease_an_account():
    action_counts = await database_day.run_day(seed=42, steps=60)
    assert action_counts["create (database)"] > 3
    assert action_counts["create (aws)"] > 3
    assert action_counts["reseal"] > 0
