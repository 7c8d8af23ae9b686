"""A whole node whose disk hangs: its health, the responses to waiting requests, and its recovery."""

import asyncio
from types import SimpleNamespace

import pytest
from support.harness.faults.hung_disk import blocking, reach_deadline, wait_for_recovery
from support.harness.polling import wait_until
from support.harness.raft_node import running_raft_node

from strongroom_client.retry import OUTCOME_HEADER
from strongroom_node.http.error_response import build_exception_response
from strongroom_node.http.local import handle_health
from strongroom_node.runtime.gauges import collect_readings_without_scan
from strongroom_node.telemetry.metrics import MetricReading

pytestmark = pytest.mark.integration


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path, data_directory=tmp_path) as node:
        await wait_until(lambda: "periodic" in node.core.duties)  # the writes of a new leader are done
        await node.put("a", "old")
        yield node


async def fail_at_deadline(node, operation, request):
    """Return the status and outcome header of a request that waits for a disk operation until its deadline."""
    task = asyncio.ensure_future(request)
    await wait_until(lambda: operation in node.store.disk_watch.health.operations)
    reach_deadline(node.store.disk_watch)
    return await describe_failure(task)


async def describe_failure(request):
    (error,) = await asyncio.gather(request, return_exceptions=True)
    response = build_exception_response(error, has_effect=False)
    return response.status, response.headers[OUTCOME_HEADER]


def read_health_status(node):
    return handle_health(node.core, SimpleNamespace(method="GET"), "").status


@pytest.mark.parametrize(("is_write", "outcome"), [(True, "rejected"), (False, "unknown")])
async def test_request_that_waits_for_a_hung_audit_spool_fails_with_503(node, is_write, outcome):
    await node.request("update", "sys/audit/log", type="file", options={"file_path": "discard"})
    with blocking(node.core.audit_manager.spool, "write"):
        request = node.put("a", "new") if is_write else node.request("read", "cubbyhole/a")
        assert await fail_at_deadline(node, "audit spool", request) == (503, outcome)
        assert read_health_status(node) == 503
        assert node.core.build_health_status()["disk_hung_operation"] == "audit spool"
        assert MetricReading("disk.hung", 1.0) in collect_readings_without_scan(node.core)
    await wait_for_recovery(node.store.disk_watch)
    assert read_health_status(node) == 200
    assert await node.get("a") == "old"


async def test_single_node_with_a_hung_journal_serves_reads_and_keeps_its_term(node):
    term = node.store.log.active_term
    journal = node.store.log.core.journal
    with blocking(journal, "write"):
        assert await fail_at_deadline(node, "journal", node.put("a", "new")) == (503, "unknown")
        assert await describe_failure(node.put("a", "newer")) == (503, "rejected")
        assert await node.get("a") == "old"
        assert read_health_status(node) == 503
    await wait_for_recovery(node.store.disk_watch)
    await wait_until(lambda: not node.store.log.is_waiting_for_disk)
    assert await node.get("a") == "new"
    await node.put("a", "newest")
    assert (node.store.log.active_term, node.failures) == (term, [])


async def test_node_with_a_hung_disk_that_does_not_lead_rejects_reads_with_the_cause(node):
    with blocking(node.store.log.core.journal, "write"):
        await fail_at_deadline(node, "journal", node.put("a", "new"))
        node.store.log.core.elections.step_down("test")
        error = await node.expect_error("read", "cubbyhole/a")
        assert "disk is not responding" in error.messages[0]
