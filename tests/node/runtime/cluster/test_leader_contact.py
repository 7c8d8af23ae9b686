"""A standby gives up on its forwarded requests only after a long time without contact with a leader."""

import asyncio

import pytest

from strongroom_node.runtime.cluster import leader_contact
from strongroom_node.runtime.cluster.leader_contact import SILENT_POLLS_MAX, watch_leader_contact

SHORT_SILENCE = [False] * (SILENT_POLLS_MAX - 1)
LONG_SILENCE = [False] * SILENT_POLLS_MAX


@pytest.mark.parametrize(
    ("polls", "count"),
    [
        ([*SHORT_SILENCE, True, *SHORT_SILENCE], 0),
        (LONG_SILENCE * 3, 1),
        ([*LONG_SILENCE, True, *LONG_SILENCE], 2),
    ],
)
async def test_each_long_silence_is_reported_once(monkeypatch, polls, count):
    monkeypatch.setattr(leader_contact, "sleep_aligned", lambda _seconds: asyncio.sleep(0))
    remaining, losses = polls[::-1], []
    with pytest.raises(IndexError):
        await watch_leader_contact(has_contact=remaining.pop, on_lost=lambda: losses.append(1))
    assert len(losses) == count
