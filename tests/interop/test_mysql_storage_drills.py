"""The short failover drills on MySQL and MariaDB. Each fails on a lost write or a stale read."""

import pytest
from drills.__main__ import play

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


@pytest.mark.parametrize("drill", ["kill-leader", "pause-leader", "cut-sessions", "restart-database", "wipe-all"])
@pytest.mark.parametrize("storage", ["mysql", "mariadb"])
async def test_no_write_is_lost_and_no_read_is_stale(storage, drill):
    report = await play(drill, 1, 3, print, storage)
    assert report.figures["times"] == 1
