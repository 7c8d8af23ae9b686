"""A forwarded request whose response is lost is recognized as done, or is sent to the next active node.

It never runs twice, and is never reported as rejected. One node plays both roles: it executes the standby's request on
its log, and disappears before the standby receives the response.
"""

from contextlib import suppress

import msgspec
import pytest
from support.harness.raft_node import running_raft_node

from strongroom_cluster.forwarding.outcome import ForwardOutcomeUnknown
from strongroom_node.ha import forwarder as module
from strongroom_node.ha.forwarder import TERM_FIELD, ForwarderHooks, RequestForwarder
from strongroom_node.ha.wire import decode_request, pack_response
from strongroom_node.http.deferred_body import defer_forwarded_body
from strongroom_node.http.response import encode_response
from strongroom_node.sdk.errors import NotFound, RequestError
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.errors import CommitUnknown

pytestmark = pytest.mark.integration

CHANGES = {
    "a new version": ("update", "kv/data/x", {"data": {"v": 2}}),
    "a patched version": ("patch", "kv/data/x", {"data": {"w": 2}}),
    "the newest version deleted": ("delete", "kv/data/x", {}),
    "a version deleted": ("update", "kv/delete/x", {"versions": [1]}),
    "a version brought back": ("update", "kv/undelete/x", {"versions": [2]}),
    "a version destroyed": ("update", "kv/destroy/x", {"versions": [1]}),
    "metadata": ("update", "kv/metadata/x", {"custom_metadata": {"a": "b"}, "cas_required": False}),
    "patched metadata": ("patch", "kv/metadata/x", {"max_versions": 5}),
    "a versioned secret removed": ("delete", "kv/metadata/x", {}),
    "a role": ("update", "ssh/roles/x", {"key_type": "otp", "default_user": "ann"}),
    "a role removed": ("delete", "ssh/roles/x", {}),
    "a plain secret": ("update", "plain/x", {"v": 2}),
    "a plain secret removed": ("delete", "plain/x", {}),
}


class Standby:
    """A standby whose active node crashes once, after `before_crash` has been awaited with the forwarded request."""

    active_term = 0

    def __init__(self, node, before_crash) -> None:
        self._node, self.before_crash = node, before_crash
        self._log = node.store.log
        self.term_if_leader_tags_writes = self._log.active_term
        namespace_router = node.core.namespaces.router
        hooks = ForwarderHooks(
            run=namespace_router.handle,
            select_node=namespace_router.select_node,
            is_replayable=namespace_router.is_replayable,
            cluster_id=str,
            wait_for_other_cluster_index=node.core.replication.gate.wait_for_other_cluster_index,
        )
        self.forwarder = RequestForwarder(self, hooks, self._forward, str, node.store.traces)
        self.forward_count = 0

    def __getattr__(self, name: str):
        return getattr(self._log, name)

    async def _forward(self, header, payload, _seconds):
        self.forward_count += 1
        request = decode_request(payload, defer_forwarded_body)
        request.lead = int(header.get(TERM_FIELD, "0"))
        before_crash, self.before_crash = self.before_crash, None
        if before_crash is None:
            return pack_response(encode_response(request.id, await self.execute(request)), request.index)
        await before_crash(request)
        self.term_if_leader_tags_writes += 1
        # The first entry of the next leader makes the same call.
        self._node.store.traces.on_new_leader(self.term_if_leader_tags_writes)
        raise ForwardOutcomeUnknown("the connection was lost")

    async def execute(self, request: Request):
        return await self._node.core.cluster.forwarder.handle_forwarded(request)

    async def request(self, operation: str, path: str, data, token: str = ""):
        body = msgspec.json.encode(data)
        request = Request(
            Operation(operation), path, {}, id=random_uuid(), token=token or self._node.token,
            remote_address="127.0.0.1", body=body, unread=defer_forwarded_body(body),
        )  # fmt: skip
        response = encode_response(request.id, await self.forwarder.handle(request))
        return response.status, msgspec.json.decode(response.body)["data"] if response.body else {}, request.index


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "n0") as raft_node:
        await raft_node.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        await raft_node.request("update", "sys/mounts/plain", type="kv")
        await raft_node.request("update", "sys/mounts/ssh", type="ssh")
        await raft_node.request("update", "ssh/roles/other", key_type="otp", default_user="ann")
        await raft_node.request("update", "plain/other", v=1)
        yield raft_node


async def drop_request(_request: Request) -> None:
    """Simulate a node that crashes before it reads the request."""


async def read_state(node) -> list[object]:
    """Return the state that a change affects, without timestamps."""
    metadata = {"versions": {}}
    with suppress(NotFound):
        metadata = (await node.request("read", "kv/metadata/x")).data
    versions = [
        (number, bool(version["deletion_time"]), version["destroyed"])
        for number, version in metadata["versions"].items()
    ]
    settings = [metadata.get("custom_metadata"), metadata.get("max_versions")]
    return [versions, settings, await node.request("list", "plain/"), await node.request("list", "ssh/roles/")]


async def test_write_is_applied_once_with_the_same_response_if_a_crash_loses_its_request_or_response(node) -> None:
    for change in CHANGES:  # share one node, whose startup takes longer than all cases
        normal, response_lost, request_lost = await run_crash_scenarios(node, change)
        assert normal == response_lost == request_lost, change


async def run_crash_scenarios(node, change: str) -> list[object]:
    """Return the response and the resulting state for each point at which the first active node can crash."""
    operation, path, data = CHANGES[change]
    results = []
    for scenario in ("answered", "done and lost", "lost"):
        for number in (1, 2):
            await node.request("update", "kv/data/x", data={"v": number})
        if change == "a version brought back":
            await node.request("delete", "kv/data/x")
        await node.request("update", "plain/x", v=1)
        await node.request("update", "ssh/roles/x", key_type="otp", default_user="bob")
        standby = Standby(node, drop_request)
        if scenario == "answered":
            standby.before_crash = None
        elif scenario == "done and lost":
            standby.before_crash = standby.execute
        status, response_data, index = await standby.request(operation, path, data)
        assert standby.forward_count == (2 if scenario == "lost" else 1)
        assert index == node.store.applied_index
        results.append((status, {**response_data, "created_time": ""}, await read_state(node)))
        await node.request("delete", "kv/metadata/x")
    return results


async def test_partially_executed_request_has_an_unknown_outcome(node) -> None:
    """The node crashes after it has counted a use of the token."""
    policy = 'path "kv/data/*" { capabilities = ["create", "update"] }'
    await node.request("update", "sys/policies/acl/writer", policy=policy)
    created = await node.request("update", "auth/token/create", policies=["writer"], num_uses=5)
    standby = Standby(node, drop_request)

    async def consume_token_use(request: Request) -> None:
        request.path = "kv/config"  # which the policy denies
        with pytest.raises(RequestError):
            await standby.execute(request)

    standby.before_crash = consume_token_use
    with pytest.raises(CommitUnknown):
        await standby.request("update", "kv/data/x", {"data": {}}, created.auth.client_token)
    assert standby.forward_count == 1
    assert standby.forwarder.unknown_outcomes == 1


async def test_outcome_is_unknown_without_a_new_leader(node, monkeypatch) -> None:
    monkeypatch.setattr(module, "LEADER_TIMEOUT_SECONDS", 0.05)
    standby = Standby(node, drop_request)
    monkeypatch.setattr(node.store.traces, "on_new_leader", lambda _term: None)
    with pytest.raises(CommitUnknown):
        await standby.request("update", "kv/data/x", {"data": {}})


async def test_non_replayable_request_is_not_retried(node) -> None:
    standby = Standby(node, drop_request)
    with pytest.raises(CommitUnknown):
        await standby.request("update", "auth/token/create", {})
    assert standby.forward_count == 1
