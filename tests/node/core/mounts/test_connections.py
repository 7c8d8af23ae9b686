import asyncio
import ssl

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import build_mount

from strongroom_node.core.mounts.connections import PROBE_TIMEOUT_SECONDS, QUEUED_MAX, ExternalSystems
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemThrottled, SystemUnreachable, Unavailable
from strongroom_node.telemetry.metrics import Metrics


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
def metrics():
    return Metrics()


@pytest.fixture
def system(metrics, clock):
    return ExternalSystems(metrics, clock).get_system(build_mount("database"), "pg")


def call_system(system, error=None):
    with system.track_call("make"):
        if error is not None:
            raise error


def expect_outage(system, error):
    with pytest.raises(SystemUnreachable) as raised:
        call_system(system, error)
    return str(raised.value)


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (ConnectionRefusedError(111, "Connect call failed ('10.0.0.1', 5432)"), "connection refused"),
        (TimeoutError(), "timed out"),
        (SystemUnreachable("it is starting up"), "it is starting up"),
        (ssl.SSLCertVerificationError(1, "certificate verify failed"), "certificate verify failed"),
        (OSError("no route"), "no route"),
    ],
)
def test_outage_error_includes_the_system_name_and_the_reason(system, clock, error, reason):
    assert expect_outage(system, error) == f'database "pg" is unreachable ({reason})'
    assert (system.state, system.error, system.state_changed_at) == ("away", reason, clock())


def test_throttling_fires_the_alert_only_after_a_minute_without_another_response(system, clock):
    states = []
    for is_interrupted in (False, True, False, False):
        if is_interrupted:
            call_system(system)
        expect_outage(system, SystemThrottled("status 429"))
        system.require_reachable()
        states.append(system.state)
        clock.advance(40)
    assert states == ["slow", "slow", "slow", "refused"]


def test_requests_to_an_unreachable_external_system_fail_fast_except_for_one_probe(system, clock):
    system.require_reachable()
    expect_outage(system, ConnectionResetError())
    expect_outage(system, TimeoutError())
    assert system.next_probe_time == clock() + 2
    with pytest.raises(SystemUnreachable, match=r'"pg" is unreachable \(timed out\), next retry in 2 s'):
        system.require_reachable()
    clock.advance(2)
    system.require_reachable()
    with pytest.raises(SystemUnreachable):
        system.require_reachable()
    clock.advance(PROBE_TIMEOUT_SECONDS)  # the probing request may have been cancelled
    system.require_reachable()
    call_system(system)
    system.require_reachable()
    assert (system.state, system.error, system.next_probe_time) == ("ok", "", None)


def test_connection_state_is_ok_after_a_rejected_statement_and_refused_after_rejected_credentials(system):
    with pytest.raises(BadRequest):
        call_system(system, BadRequest("no such role"))
    assert system.state == "ok"
    with pytest.raises(SystemRejected):
        call_system(system, SystemRejected("password authentication failed"))
    assert (system.state, system.error) == ("refused", "password authentication failed")
    system.require_reachable()


async def test_cancelled_call_does_not_change_the_state(system):
    with pytest.raises(asyncio.CancelledError):
        call_system(system, asyncio.CancelledError())
    assert system.state == "unused"


def test_waiting_requests_are_bounded_and_counted(system, metrics):
    contexts = [system.track_waiting() for _ in range(QUEUED_MAX)]
    for context in contexts:
        context.__enter__()
    with pytest.raises(Unavailable, match="is overloaded"), system.track_waiting():
        pass
    for context in contexts:
        context.__exit__(None, None, None)
    call_system(system)
    text = metrics.render("prometheus").body.decode()
    assert f'vault_connections_wait_count{{connection="pg",mount="database/"}} {QUEUED_MAX}\n' in text
    assert 'vault_connections_refused{connection="pg",mount="database/"} 1\n' in text
    assert 'vault_connections_change_count{connection="pg",mount="database/",operation="make"} 1\n' in text
    assert system.requests_waiting == 0
