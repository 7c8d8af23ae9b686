"""Fixtures for agents that run against the shared dev server."""

import io
from urllib.parse import urlsplit

import pytest
from support.harness.clients.agents import Application
from support.servers.relay import Relay

from strongroom_node.telemetry.log import LogSettings, ServerLog


@pytest.fixture
def app(dev_server, tmp_path):
    return Application(dev_server.address, dev_server.token, tmp_path)


@pytest.fixture
async def relay(dev_server):
    """A TCP relay in front of the dev server."""
    async with Relay(urlsplit(dev_server.address).port) as relay:
        yield relay


@pytest.fixture
def log(capfd):
    """The agent's log at its most verbose level. Tests mark their secrets, and none may be logged or printed."""
    stream = io.StringIO()
    log = ServerLog(LogSettings(level="trace"), stream)
    log.install()
    yield stream
    log.uninstall()
    assert "MARKED" not in stream.getvalue() + "".join(capfd.readouterr())
