"""A leader whose event loop stalls keeps its session and its role."""

import asyncio
import math
from dataclasses import replace

import pytest

from strongroom_cluster.database.decision import (
    STALL_NOTICE_TTL_SECONDS,
    LeaderRow,
    StallNotice,
    extend_lease_for_stall,
)

EXPIRED = LeaderRow(term=7, holder="a", address="a:1", seconds_since_renewal=4.0, is_connected=True, last_index=1)


@pytest.mark.parametrize(
    ("notice", "seconds_since_renewal"),
    [
        (StallNotice("a", 7, 100.0), 0.0),
        (StallNotice("a", 7, 99.9 - STALL_NOTICE_TTL_SECONDS), 4.0),
        (StallNotice("a", 6, 100.0), 4.0),
        (StallNotice("b", 7, 100.0), 4.0),
        (StallNotice(), 4.0),
    ],
)
def test_only_a_recent_stall_notice_from_the_leader_extends_its_lease(notice, seconds_since_renewal):
    assert extend_lease_for_stall(EXPIRED, notice, 100.0).seconds_since_renewal == seconds_since_renewal


@pytest.mark.parametrize(("lease_age", "is_extended"), [(6.0, True), (7.0, False), (-7.0, False)])
def test_stall_notices_extend_a_lease_only_for_the_longest_tolerated_stall(lease_age, is_extended):
    row = extend_lease_for_stall(replace(EXPIRED, seconds_since_renewal=lease_age), StallNotice("a", 7, 100.0), 100.0)
    assert row.seconds_since_renewal == (0.0 if is_extended else lease_age)


@pytest.mark.integration
async def test_standby_takes_over_an_expired_lease_only_when_stall_notices_stop(harness, monkeypatch):
    monkeypatch.setattr("strongroom_cluster.database.decision.STALL_NOTICE_TTL_SECONDS", 3600)
    monkeypatch.setattr("strongroom_cluster.database.decision.STALLED_LEASE_SECONDS_MAX", math.inf)
    await harness.start("a")
    leader = await harness.leader()
    standby = await harness.start("b")
    leader.set_isolated(is_isolated=True)
    try:
        standby.log.on_peer_stalled("a", leader.log.term_for_stall_notices)
        standby.log.on_peer_stalled("removed", leader.log.term_for_stall_notices)
        await harness.sql("UPDATE {lead} SET renewed = '2020-01-01 00:00:00'")
        for _ in range(2):  # a read makes the standby poll
            await standby.log.read_index()
        assert standby.log.leader == "a"
        monkeypatch.setattr("strongroom_cluster.database.decision.STALL_NOTICE_TTL_SECONDS", 0)
        async with asyncio.timeout(60):
            while not standby.log.is_active:
                await standby.log.wait_for_change(1)
    finally:
        leader.set_isolated(is_isolated=False)


@pytest.mark.integration
async def test_leader_without_a_database_session_reports_no_stall(harness):
    await harness.start("a")
    leader = await harness.leader()
    assert leader.log.term_for_stall_notices
    leader.log._leader_lease._session.terminate()
    assert not leader.log.term_for_stall_notices
