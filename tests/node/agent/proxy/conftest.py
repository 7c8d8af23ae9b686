"""Fixtures for proxies."""

import pytest
from support.fakes.rabbitmq import running_rabbitmq
from support.fakes.scripted_http import ScriptedServer

from strongroom_client import watcher


@pytest.fixture(scope="module")
def rabbit():
    with running_rabbitmq() as rabbit:
        yield rabbit


@pytest.fixture
async def upstream(monkeypatch):
    """A scripted server in place of the dev server."""
    monkeypatch.setattr(watcher, "START_TIMEOUT_SECONDS", 0)  # a scripted watch that waits sends no first space
    async with ScriptedServer() as server:
        yield server


@pytest.fixture(autouse=True)
def _no_internal_errors(log):
    yield
    assert "internal error" not in log.getvalue()
