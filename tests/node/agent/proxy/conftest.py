"""Fixtures for proxies."""

import pytest
from support.fakes.rabbitmq import running_rabbitmq
from support.fakes.scripted_http import ScriptedServer


@pytest.fixture(scope="module")
def rabbit():
    with running_rabbitmq() as rabbit:
        yield rabbit


@pytest.fixture
async def upstream():
    """A scripted server in place of the dev server."""
    async with ScriptedServer() as server:
        yield server


@pytest.fixture(autouse=True)
def _no_internal_errors(log):
    yield
    assert "internal error" not in log.getvalue()
