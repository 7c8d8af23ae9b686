"""A clock, and asking a fake service."""

import pytest
from support.harness.mounted import Clock

from strongroom_node.identity.mfa.services.service import ServiceEnvironment, ServiceUser


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def outside(clock):
    """The world with one service in it; waiting moves the clock."""

    async def sleep(seconds):
        clock.advance(seconds)

    return lambda fake: ServiceEnvironment(now=clock, ask=fake.request, sleep=sleep)


@pytest.fixture
def caller():
    return lambda name, passcode="": ServiceUser(name, "203.0.113.9", passcode)
