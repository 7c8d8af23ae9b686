"""A request whose answer is lost with the active node ends as done, or goes to the next one; never twice, and never as refused.

A node of its own plays both: it carries out what a standby sends it, over its log, and is gone before the standby has the answer.
"""

from contextlib import suppress

import msgspec
import pytest
from support.harness.raft_node import running_raft_node

from strongroom_cluster.forwarding.outcome import ForwardOutcomeUnknown
from strongroom_node.ha import gateway as module
from strongroom_node.ha.gateway import TERM_FIELD, Gateway, GatewayHooks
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
    """Its active node dies once, after `first` has been awaited with what it was sent."""

    active_term = 0

    def __init__(self, node, first) -> None:
        self._node, self.first = node, first
        self._log = node.store.log
        self.traceable_term = self._log.active_term
        boundary = node.core.namespaces.boundary
        hooks = GatewayHooks(
            run=boundary.handle,
            select_node=boundary.select_node,
            is_replayable=boundary.is_replayable,
            cluster_id=str,
            wait_for_foreign_index=node.core.replication.gate.wait_for_foreign_index,
        )
        self.gateway = Gateway(self, hooks, self._forward, str, node.store.traces)
        self.asked = 0

    def __getattr__(self, name: str):
        return getattr(self._log, name)

    async def _forward(self, header, payload, _seconds):
        self.asked += 1
        request = decode_request(payload, defer_forwarded_body)
        request.lead = int(header.get(TERM_FIELD, "0"))
        first, self.first = self.first, None
        if first is None:
            return pack_response(encode_response(request.id, await self.carry_out(request)), request.index)
        await first(request)
        self.traceable_term += 1
        self._node.store.traces.on_new_leader(self.traceable_term)  # by the first entry of the next leader
        raise ForwardOutcomeUnknown("the connection was lost")

    async def carry_out(self, request: Request):
        return await self._node.core.cluster.gateway.handle_forwarded(request)

    async def request(self, operation: str, path: str, data, token: str = ""):
        body = msgspec.json.encode(data)
        request = Request(
            Operation(operation), path, {}, id=random_uuid(), token=token or self._node.token,
            remote_address="127.0.0.1", body=body, unread=defer_forwarded_body(body),
        )  # fmt: skip
        answer = encode_response(request.id, await self.gateway.handle(request))
        return answer.status, msgspec.json.decode(answer.body)["data"] if answer.body else {}, request.index


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "n0") as made:
        await made.request("update", "sys/mounts/kv", type="kv", options={"version": "2"})
        await made.request("update", "sys/mounts/plain", type="kv")
        await made.request("update", "sys/mounts/ssh", type="ssh")
        await made.request("update", "ssh/roles/other", key_type="otp", default_user="ann")
        await made.request("update", "plain/other", v=1)
        yield made


async def nothing(_request: Request) -> None:
    """The node was gone before it had read the request."""


async def state(node) -> list[object]:
    """What is left of a change, without times."""
    found = {"versions": {}}
    with suppress(NotFound):
        found = (await node.request("read", "kv/metadata/x")).data
    kept = [
        (number, bool(version["deletion_time"]), version["destroyed"]) for number, version in found["versions"].items()
    ]
    rest = [found.get("custom_metadata"), found.get("max_versions")]
    return [kept, rest, await node.request("list", "plain/"), await node.request("list", "ssh/roles/")]


async def test_a_change_of_a_secret_is_made_once_and_answered(node) -> None:
    for change in CHANGES:  # on one node, which takes longer to start than all of them
        answered, done, lost = await ends(node, change)
        assert answered == done == lost, change


async def ends(node, change: str) -> list[object]:
    """The answer and what is in the store after it, for each fate of the first active node."""
    operation, path, data = CHANGES[change]
    seen = []
    for fate in ("answered", "done and lost", "lost"):
        for number in (1, 2):
            await node.request("update", "kv/data/x", data={"v": number})
        if change == "a version brought back":
            await node.request("delete", "kv/data/x")
        await node.request("update", "plain/x", v=1)
        await node.request("update", "ssh/roles/x", key_type="otp", default_user="bob")
        standby = Standby(node, nothing)
        if fate == "answered":
            standby.first = None
        elif fate == "done and lost":
            standby.first = standby.carry_out
        status, answer, index = await standby.request(operation, path, data)
        assert standby.asked == (2 if fate == "lost" else 1)
        assert index == node.store.applied_index
        seen.append((status, {**answer, "created_time": ""}, await state(node)))
        await node.request("delete", "kv/metadata/x")
    return seen


async def test_what_has_happened_in_part_only_is_unknown(node) -> None:
    """A use of the token is counted, and then the node is gone."""
    policy = 'path "kv/data/*" { capabilities = ["create", "update"] }'
    await node.request("update", "sys/policies/acl/writer", policy=policy)
    made = await node.request("update", "auth/token/create", policies=["writer"], num_uses=5)
    standby = Standby(node, nothing)

    async def count(request: Request) -> None:
        request.path = "kv/config"  # which the policy denies
        with pytest.raises(RequestError):
            await standby.carry_out(request)

    standby.first = count
    with pytest.raises(CommitUnknown):
        await standby.request("update", "kv/data/x", {"data": {}}, made.auth.client_token)
    assert standby.asked == 1
    assert standby.gateway.unknown == 1


async def test_without_another_leader_nobody_knows(node, monkeypatch) -> None:
    monkeypatch.setattr(module, "LEADER_TIMEOUT_SECONDS", 0.05)
    standby = Standby(node, nothing)
    monkeypatch.setattr(node.store.traces, "on_new_leader", lambda _term: None)
    with pytest.raises(CommitUnknown):
        await standby.request("update", "kv/data/x", {"data": {}})


async def test_other_requests_are_not_made_again(node) -> None:
    standby = Standby(node, nothing)
    with pytest.raises(CommitUnknown):
        await standby.request("update", "auth/token/create", {})
    assert standby.asked == 1
