"""A supervised loop is restarted after an error, and ends when it returns or is cancelled."""

import asyncio

import pytest
from structlog.testing import capture_logs

from strongroom_cluster import supervision
from strongroom_cluster.supervision import supervise_loop


async def test_loop_is_logged_and_restarted_until_it_returns(monkeypatch):
    monkeypatch.setattr(supervision, "RESTART_DELAY_SECONDS", 0)
    errors = [KeyError(), AttributeError()]

    async def loop():
        if errors:
            raise errors.pop()

    with capture_logs() as logs:
        await supervise_loop("example", loop)
    assert [(entry["task"], entry["error"]) for entry in logs] == [
        ("example", "AttributeError"),
        ("example", "KeyError"),
    ]


async def test_cancelled_loop_is_not_restarted():
    task = asyncio.create_task(supervise_loop("example", asyncio.Event().wait))
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
