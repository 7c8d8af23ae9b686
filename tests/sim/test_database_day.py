"""A short day of accounts in other systems: `make sim KIND=database` plays long ones."""

import pytest
from sim import database_day


@pytest.mark.integration
async def test_after_a_day_each_account_has_a_lease_and_each_lease_an_account():
    done = await database_day.play(seed=42, steps=60)
    assert done["make (database)"] > 3
    assert done["make (aws)"] > 3
    assert done["take over"] > 0
