"""Every client of an external system treats each class of error as the table in `sdk/connections.py` says."""

from contextlib import ExitStack

import pytest
from pymongo.errors import OperationFailure
from support.harness.clocks import InstantClock
from support.harness.node import running_node
from support.suites.error_clients import CLIENTS, CONFIG_ERROR, INPUT, OBJECT, OUTAGE, THROTTLED, Bench

from strongroom_client.common.backoff import Backoff
from strongroom_node.engines.database.plugins.mongodb_session import _translate_failure
from strongroom_node.engines.database.plugins.port import UserChange
from strongroom_node.external_keys.backend import CALL_TIMEOUT_SECONDS
from strongroom_node.http.errors import map_error_to_status
from strongroom_node.sdk.concurrency import throttling
from strongroom_node.sdk.errors import RequestError, SystemThrottled, SystemUnreachable, Unavailable

pytestmark = pytest.mark.integration

TREATMENT = {  # status, state, whether a revocation keeps its attempts
    INPUT: (400, "ok", False),
    OBJECT: (502, "refused", False),
    THROTTLED: (503, "slow", True),
    OUTAGE: (503, "away", True),
    CONFIG_ERROR: (500, "refused", False),
}


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(throttling, "clock", InstantClock())
    monkeypatch.setattr("strongroom_node.sdk.cloud.aws.client.RETRY_BACKOFF", Backoff(0.001))
    return throttling.clock


@pytest.fixture
async def bench(request, monkeypatch, clock):
    with ExitStack() as stack:
        async with running_node() as node:
            yield Bench(node, stack, request, monkeypatch)


def get_state(node):
    components = node.core.components
    [configured] = components.connections.list_configured_systems(components.router)
    return configured.system.state


@pytest.mark.parametrize("name", CLIENTS)
async def test_class_of_an_error_decides_its_status_retry_and_state_and_what_else_fails(bench, name):
    client = await CLIENTS[name](bench)
    for error_class, error in client.errors:
        status, state, keeps_attempts = TREATMENT[error_class]
        if error_class is CONFIG_ERROR:
            status = client.denied_status or status
        client.inject(error, 99)
        with pytest.raises(RequestError) as raised:
            await client.call()
        outcome = (
            map_error_to_status(raised.value)[0],
            get_state(bench.node),
            isinstance(raised.value, SystemUnreachable),
        )
        assert outcome == (status, state, keeps_attempts), (error, raised.value)
        assert ("is throttling" in str(raised.value)) == (error_class is THROTTLED)

        client.inject(error, 1 if error_class is THROTTLED else 0)
        if error_class is OUTAGE:
            with pytest.raises(SystemUnreachable, match="next retry"):
                await client.call()
            bench.node.time += 1
        await client.call()
        assert get_state(bench.node) in {"ok", "slow"}


@pytest.mark.parametrize(("name", "cloud_name"), [("azurekeyvault", "azure"), ("gcpckms", "gcp")])
@pytest.mark.parametrize("headers", [{}, {"Retry-After": "15"}])
async def test_retries_of_a_throttled_key_stop_before_they_would_time_out_as_an_outage(
    bench, request, name, cloud_name, headers
):
    client = await CLIENTS[name](bench)
    cloud = request.getfixturevalue(cloud_name)
    cloud.clock.jitter = 0.99
    cloud.inject("/keys/|cryptoKeys/", status=429, headers=headers, times=99)
    with pytest.raises(SystemThrottled):
        await client.call()
    assert sum(cloud.clock.sleeps) < CALL_TIMEOUT_SECONDS / 2


@pytest.mark.parametrize(("retry_after", "sleeps"), [(None, [0.25, 0.5, 1, 2]), (3, [3]), (5, [])])
async def test_throttled_call_is_retried_only_within_the_deadline(clock, retry_after, sleeps):
    async def call():
        raise SystemThrottled("status 429", retry_after_seconds=retry_after)

    with pytest.raises(SystemThrottled):
        await throttling.retry_throttled(call)
    assert clock.sleeps == sleeps


def test_unknown_mongodb_error_is_not_an_outage():
    assert type(_translate_failure(OperationFailure("failed", 115), "createUser", "a", UserChange("u"))) is Unavailable
