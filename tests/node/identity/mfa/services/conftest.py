"""A clock, and an environment that calls a fake MFA service."""

import pytest
from support.harness.clocks import FakeClock

from strongroom_node.identity.mfa.services.service import MFAServiceUser, ServiceEnvironment


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
def environment(clock):
    """Return a function that builds an environment for one fake service. Sleeping advances the clock."""

    async def sleep(seconds):
        clock.advance(seconds)

    return lambda fake: ServiceEnvironment(now=clock, send_request=fake.request, sleep=sleep)


@pytest.fixture
def caller():
    return lambda name, passcode="": MFAServiceUser(name, "203.0.113.9", passcode)
