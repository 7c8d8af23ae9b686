"""The place of audit in the pipeline: before anything happens, and before anything leaves."""

import asyncio
import gc
import json

import pytest
from support.harness.node import running_node

from strongroom_node.audit.writer import RecordLost
from strongroom_node.sdk import errors
from strongroom_storage.write_future import WriteFuture


class Keeper:
    """Keeps what it is given, and fails when it is told to."""

    def __init__(self):
        self.entries = []
        self.fails_on = ""

    def record(self, records, *, is_urgent=False):
        ticket = WriteFuture()
        entries = [json.loads(body) for _, body in records]
        if any(entry["type"] == self.fails_on for entry in entries) and not is_urgent:
            ticket.fail(RecordLost("told to"))
        else:
            self.entries += entries
            ticket.resolve(0)
        return ticket

    @property
    def told(self):
        return [(entry["type"], entry["request"]["path"], entry.get("error", "")) for entry in self.entries]


@pytest.fixture
async def audited():
    async with running_node() as node:
        keeper = node.core.components.audit.writer = Keeper()
        await node.request("update", "sys/audit/test", type="file", options={"file_path": "discard"})
        keeper.entries.clear()
        yield node, keeper


async def test_every_request_is_recorded_before_and_after(audited):
    node, keeper = audited
    await node.request("read", "sys/mounts")
    assert keeper.told == [("request", "sys/mounts", ""), ("response", "sys/mounts", "")]


async def test_each_answer_is_recorded_as_it_is(audited):
    node, keeper = audited
    maker = next(iter(node.core.components.audit._makers.values()))
    changes = (
        ("update", "secret/data/x", {"data": {"a": "1", "at": "2026-01-02T03:04:05Z"}}),
        ("update", "secret/data/x", {"data": {"a": "2"}}),
        ("patch", "secret/data/x", {"data": {"b": "3"}}),
        ("update", "secret/metadata/x", {"custom_metadata": {"c": "4"}}),
        ("update", "secret/delete/x", {"versions": [1]}),
        ("update", "secret/undelete/x", {"versions": [1]}),
        ("delete", "secret/metadata/x", {}),
        ("update", "secret/data/x", {"data": {"a": "5"}}),
    )
    for operation, path, data in changes:
        await node.request(operation, path, **data)
        for asked in ({}, {}, {"version": 1}, {}):
            if path != "secret/metadata/x" or operation != "delete":
                answer = await node.request("read", "secret/data/x", **asked)
                assert keeper.entries[-1]["response"]["data"] == maker.hasher.hash_tree(answer.data, frozenset())
    await node.request("update", "sys/mounts/secret/tune", audit_non_hmac_response_keys=["a"])
    await node.request("read", "secret/data/x")
    assert keeper.entries[-1]["response"]["data"]["data"] == {"a": "5"}


async def test_a_refusal_is_recorded_whole(audited):
    node, keeper = audited
    await node.policy("p", 'path "x" { capabilities = ["read"] }')
    token = await node.token("p")
    keeper.entries.clear()
    await node.expect_error("read", "sys/mounts", token)
    assert [what for what, path, error in keeper.told if "permission denied" in error] == ["request", "response"]
    assert keeper.entries[0]["auth"]["policy_results"] == {"allowed": False}


async def test_a_guessed_token_leaves_a_trace_but_not_itself(audited):
    node, keeper = audited
    assert isinstance(await node.expect_error("read", "secret/data/x", "hvs.guessed"), errors.PermissionDenied)
    assert await node.expect_error("update", "sys/wrapping/unwrap", "hvs.guessed")
    assert [what for what, *_ in keeper.told] == ["request", "response"] * 2
    assert "guessed" not in json.dumps(keeper.entries)


async def test_nothing_is_done_unless_the_request_is_recorded(audited):
    node, keeper = audited
    keeper.fails_on = "request"
    refused = await node.expect_error("update", "secret/data/x", data={"a": 1})
    assert "was not executed" in refused.messages[0]
    keeper.fails_on = ""
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.NotFound)


@pytest.mark.parametrize("lost", ["request", "response"])
async def test_no_answer_leaves_unless_both_entries_are_kept(audited, lost):
    node, keeper = audited
    await node.request("update", "secret/data/x", data={"a": 1})
    keeper.fails_on = lost
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.Internal)


async def test_who_looks_after_devices_may_when_there_is_no_room(audited):
    node, keeper = audited
    keeper.fails_on = "request"
    assert "test/" in (await node.request("read", "sys/audit")).data
    await node.expect_error("delete", "sys/audit/test", "hvs.guessed")
    await node.request("delete", "sys/audit/test")
    await node.request("read", "sys/mounts")


async def test_the_answer_to_sealing_is_recorded_too(audited):
    node, keeper = audited
    await node.request("update", "sys/seal")
    assert keeper.told == [("request", "sys/seal", ""), ("response", "sys/seal", "")]


async def test_an_entry_that_cannot_be_made_refuses_its_own_request_only(audited):
    node, _ = audited
    await node.request("update", "sys/config/auditing/request-headers/X-Any", hmac=False)
    good, odd, bytes_in_header = await asyncio.gather(
        node.request("read", "sys/mounts"),
        node.expect_error("read", "secret/data/\ud800"),
        node.request("read", "sys/mounts", headers={"X-Any": "\udcff"}),
    )
    assert good.data
    assert bytes_in_header.data
    assert isinstance(odd, errors.Internal)


async def test_a_flood_that_a_quota_holds_back_is_recorded_only_if_wanted(audited):
    node, keeper = audited
    await node.request("update", "sys/quotas/rate-limit/r", path="secret/", rate=0.001)
    await node.expect_error("read", "secret/data/x")
    keeper.entries.clear()
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.TooManyRequests)
    assert not keeper.entries
    await node.request("update", "sys/quotas/config", enable_rate_limit_audit_logging=True)
    keeper.entries.clear()
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.TooManyRequests)
    assert len(keeper.entries) == 2


async def test_audited_headers_are_shown_or_hashed(audited):
    node, keeper = audited
    await node.request("update", "sys/config/auditing/request-headers/X-Team", hmac=False)
    await node.request("update", "sys/config/auditing/request-headers/X-Who", hmac=True)
    await node.request("update", "sys/config/auditing/request-headers/X-Vault-Token", hmac=False)
    keeper.entries.clear()
    await node.request(
        "read",
        "sys/mounts",
        headers={"X-TEAM": "a", "x-who": "ann", "Authorization": "Bearer x", "X-Vault-Token": "root"},
    )
    headers = keeper.entries[0]["request"]["headers"]
    assert headers["x-team"] == ["a"]
    assert headers["x-who"] == [node.core.components.audit.hash_for_device("test/", "ann")]
    assert headers["x-vault-token"] == [node.core.components.audit.hash_for_device("test/", "root")]
    assert len(headers) == 3


@pytest.mark.integration
async def test_audited_requests_leave_nothing_to_collect(audited):
    """The server's collector seldom looks: a cycle for each request would fill the memory."""
    node, _ = audited
    await node.request("read", "sys/mounts")
    gc.collect()
    gc.disable()
    try:
        for _ in range(50):
            await node.request("read", "sys/mounts")
        assert gc.collect() < 50
    finally:
        gc.enable()
