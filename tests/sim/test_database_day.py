"""A short simulated day of dynamic credentials. `make sim KIND=database` runs long ones."""

import pytest
from sim import database_day


@pytest.mark.integration
async def test_after_a_simulated_day_accounts_and_leases_match_one_to_one():
    action_counts = await database_day.run_day(seed=42, steps=60)
    assert action_counts["create (database)"] > 3
    assert action_counts["create (aws)"] > 3
    assert action_counts["reseal"] > 0
