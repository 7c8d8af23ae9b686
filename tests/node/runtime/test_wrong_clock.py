"""A whole node whose system clock is wrong."""

import asyncio
import time

import pytest
from cryptography import x509
from msgspec import msgpack
from support.harness.polling import wait_until
from support.harness.raft_node import running_raft_node

from strongroom_cluster.forwarding.outcome import ForwardedResponse
from strongroom_node.core.ceremonies.seal_peers import Peer
from strongroom_node.ha.clock.monitor import WRONG_CLOCK_GRACE_SECONDS
from strongroom_node.ha.clock.node_clock import NodeClock
from strongroom_node.ha.clock.vote import STEP_SETTLE_SECONDS
from strongroom_node.ha.peers.report import PeerReport
from strongroom_node.http.local import is_healthy
from strongroom_node.runtime.gauges import collect_readings_without_scan
from strongroom_node.sdk.errors import PermissionDenied, Unavailable
from strongroom_node.telemetry.metrics import MetricReading

pytestmark = pytest.mark.integration

YEAR = 365 * 86_400


@pytest.fixture
async def node(tmp_path):
    """Yield a node whose system clock is `skew` ahead, and for which `elapsed` seconds have been skipped."""
    shifts = {"skew": 0, "elapsed": 0}
    clock = NodeClock(lambda: time.time() + sum(shifts.values()), lambda: time.monotonic() + shifts["elapsed"])
    async with running_raft_node(tmp_path, clock=clock) as node:
        node.shifts = shifts
        yield node


def add_right_peers(node, gate=None):
    async def respond(*_arguments):
        if gate is not None:
            await gate.wait()
        return ForwardedResponse({}, msgpack.encode(PeerReport(time.time() + node.shifts["elapsed"], None, True)))

    node.cluster.list_peers = lambda: dict.fromkeys("bc", Peer("", respond))


async def create_token(node):
    return (await node.request("update", "auth/token/create", ttl="1h")).auth.client_token


async def test_single_node_revokes_and_rotates_nothing_for_a_step_that_does_not_last(node):
    token, cas, monitor = await create_token(node), node.cluster.ca_store.all, node.core.clock_monitor
    work_count = len(monitor._scheduled_work)
    node.shifts["skew"] = YEAR
    await node.core.peer_exchange.poll()
    assert MetricReading("clock.disputed", 1.0) in collect_readings_without_scan(node.core)
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token=token), PermissionDenied)
    await node.cluster.ca_store.maintain([])
    assert (node.cluster.ca_store.all, is_healthy(node.core)) == (cas, True)
    assert (work_count, len(monitor._scheduled_work)) == (9, 0)
    node.shifts["skew"] = 0
    await node.core.peer_exchange.poll()
    assert (await node.request("read", "auth/token/lookup-self", token=token)).data["ttl"] > 0


async def test_single_node_expires_tokens_and_rotates_its_ca_once_a_step_has_lasted(node):
    await create_token(node)
    cas = node.cluster.ca_store.all
    node.shifts["skew"] = YEAR
    for node.shifts["elapsed"] in (0, STEP_SETTLE_SECONDS):
        await node.core.peer_exchange.poll()
    await node.cluster.ca_store.maintain([])
    assert node.cluster.ca_store.all != cas
    await wait_until(lambda: not node.core.components.expiration._index.view.walk("due", limit=1))


async def set_skew(node, seconds):
    node.shifts["skew"] = seconds
    await node.core.peer_exchange.poll()


@pytest.mark.parametrize(
    ("mount", "path"),
    [
        ("mounts/pki", "pki/tidy"),
        ("auth/approle", "auth/approle/tidy/secret-id"),
        ("auth/aws", "auth/aws/tidy/roletag-denylist"),
    ],
)
async def test_tidy_request_is_rejected_while_the_time_is_disputed(node, mount, path):
    await node.request("update", f"sys/{mount}", type=mount.partition("/")[2])
    await set_skew(node, YEAR)
    assert isinstance(await node.expect_error("update", path, tidy_revoked_certs=True), Unavailable)
    await set_skew(node, 0)
    await node.request("update", path, tidy_revoked_certs=True)


async def test_crl_gains_and_keeps_the_certificates_that_have_expired_only_by_a_disputed_time(node):
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "pki/root/generate/internal", common_name="ca", key_type="ec", ttl="48h")
    await node.request("update", "pki/roles/r", allow_any_name=True, key_type="ec", ttl="24h")
    for skew in (0, YEAR):
        issued = await node.request("update", "pki/issue/r", common_name="a")
        await set_skew(node, skew)
        await node.request("update", "pki/revoke", serial_number=issued.data["serial_number"])
    for skew in (YEAR, YEAR, 0):
        await set_skew(node, skew)
        await node.request("read", "pki/crl/rotate")
    assert len(x509.load_der_x509_crl((await node.request("read", "pki/crl")).raw.body)) == 2


async def test_outvoted_node_fails_its_health_check_and_rejects_a_token_that_has_expired_by_the_other_clocks(node):
    token = await create_token(node)
    add_right_peers(node)
    node.shifts["skew"] = -YEAR
    for node.shifts["elapsed"] in (3601, 3601 + WRONG_CLOCK_GRACE_SECONDS):
        await node.core.peer_exchange.poll()
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token=token), PermissionDenied)
    assert not is_healthy(node.core)
    (status,) = (await node.request("read", "sys/ha-status")).data["nodes"]
    assert status["clock_skew_ms"] == pytest.approx(-YEAR * 1000, abs=2000)


async def test_node_that_is_unsealed_with_a_wrong_clock_compares_it_before_it_checks_a_token(node):
    token, gate = await create_token(node), asyncio.Event()
    await node.core.seal_manager.seal()
    add_right_peers(node, gate)
    node.shifts.update(skew=-YEAR, elapsed=3601)
    await node.unseal()
    lookup = asyncio.ensure_future(node.expect_error("read", "auth/token/lookup-self", token=token))
    await wait_until(lambda: lookup.done() or node.core.dispatcher.list_in_flight())
    gate.set()
    assert isinstance(await lookup, PermissionDenied)
