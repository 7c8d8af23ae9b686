"""Endpoints that a node serves itself, sealed or not."""

from types import SimpleNamespace

import pytest
from support.harness.edge import FakeCore, edge, message
from support.harness.raft_node import running_raft_node

from strongroom_node.http.local import handle_health, is_healthy, is_local_client
from strongroom_node.http.server.responder import CoreResponder
from strongroom_node.http.settings import ListenerSettings

JOIN = message("POST", "/v1/sys/storage/raft/join", body=b'{"leader_api_addr": "http://127.0.0.1:1"}')


@pytest.mark.integration
async def test_join_request_to_a_member_succeeds_with_a_warning(tmp_path):
    async with running_raft_node(tmp_path) as node, edge(node.core) as server:
        response = await (await server.connect()).request(JOIN)
        assert (response.status, response.json) == (200, {"joined": True})
        assert "already a member of a cluster, and nothing was changed" in response["X-Strongroom-Warning"]


async def test_health_status_override_must_be_a_valid_three_digit_code():
    """A leading zero is accepted, but further digits would make the status line invalid."""
    async with edge() as node:
        client = await node.connect()
        assert (await client.get("/v1/sys/health?activecode=0299")).status == 299
        for code in ("02001", "0200" + "9" * 5000, "199", "600", ""):
            assert (await client.get(f"/v1/sys/health?activecode={code}")).status == 400


@pytest.mark.parametrize(
    ("caller", "is_local"), [("192.0.2.1", True), ("127.0.0.2", True), ("192.0.2.10", False), ("10.0.0.1", False)]
)
def test_client_is_local_only_at_the_listeners_own_or_a_loopback_address(caller, is_local):
    assert is_local_client(caller, ("192.0.2.1", 8200)) is is_local


@pytest.mark.parametrize("fault", ["sealed", "audit_failing", "reads_failing", "disk_hung"])
def test_health_of_a_standby_that_cannot_serve_is_503_despite_standbyok(fault):
    core = FakeCore()
    core.state |= {"standby": True, fault: True}
    assert handle_health(core, SimpleNamespace(method="GET"), "standbyok=true").status == 503
    assert not is_healthy(core)


@pytest.mark.parametrize(("fault", "expected"), [("certificate_invalid", True), ("audit_failing", False)])
def test_last_resort_passes_its_health_check_only_with_tolerable_conditions(fault, expected):
    core = FakeCore()
    core.state |= {"clock_wrong": True, fault: True}
    assert not is_healthy(core)
    core.state["last_resort"] = True
    assert is_healthy(core) is expected


@pytest.mark.parametrize(
    ("state", "is_removed", "status", "expected"),
    [
        ({}, False, 200, True),
        ({"standby": True}, False, 429, True),
        ({"on_hold": True, "lagging_audit_devices": 1}, False, 200, True),
        ({"replication_dr_mode": "secondary", "performance_standby": True}, False, 473, True),
        ({"replication_dr_mode": "secondary", "performance_standby": False}, False, 472, False),
        ({"initialized": False, "sealed": True}, False, 501, False),
        ({}, True, 530, False),
    ],
)
def test_node_is_healthy_if_its_health_code_means_that_it_serves_clients(state, is_removed, status, expected):
    core = FakeCore()
    core.state |= state
    core.cluster = SimpleNamespace(is_removed=is_removed)
    assert (handle_health(core, SimpleNamespace(method="GET"), "").status, is_healthy(core)) == (status, expected)


def test_metrics_and_in_flight_requests_bypass_the_pipeline_only_if_configured():
    assert set(CoreResponder(FakeCore(), ListenerSettings()).local_handlers) == {
        "sys/health",
        "sys/leader",
        "sys/problems/public",
        "sys/seal-backend-status",
    }
