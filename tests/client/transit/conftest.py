"""An in-process node behind a relay, and a client whose clock the test advances."""

import pytest
from support.harness.clients.transit_relay import running_transit_relay

from strongroom_client import Client, token


@pytest.fixture
async def relay():
    async with running_transit_relay() as relay:
        yield relay


@pytest.fixture
async def client(relay, clock):
    async with Client(relay.address, login=token("root"), clock=clock, retries=0) as client:
        yield client
