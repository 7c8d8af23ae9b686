"""Auditing in the request pipeline: before a request is executed, and before its response is sent."""

import asyncio
import gc
import json

import pytest
from support.harness.faults.pauses import gc_disabled
from support.harness.node import running_node

from strongroom_node.audit.writer import AuditWriteFailed
from strongroom_node.sdk import errors
from strongroom_node.sdk.engine import Engine, EngineType, SecretType
from strongroom_node.sdk.path import Path, Where
from strongroom_storage.write_future import WriteFuture


class FakeWriter:
    """Stores entries in memory, and fails those of the type in `fails_on`."""

    def __init__(self):
        self.entries = []
        self.fails_on = ""

    def record(self, records, *, is_urgent=False):
        future = WriteFuture()
        entries = [json.loads(body) for _, body in records]
        if any(entry["type"] == self.fails_on for entry in entries) and not is_urgent:
            future.fail(AuditWriteFailed("told to"))
        else:
            self.entries += entries
            future.resolve(0)
        return future

    @property
    def summaries(self):
        return [(entry["type"], entry["request"]["path"], entry.get("error", "")) for entry in self.entries]


@pytest.fixture
async def audited():
    async with running_node() as node:
        writer = node.core.components.audit.writer = FakeWriter()
        await node.request("update", "sys/audit/test", type="file", options={"file_path": "discard"})
        writer.entries.clear()
        yield node, writer


async def test_request_is_recorded_with_a_request_entry_and_a_response_entry(audited):
    node, writer = audited
    await node.request("read", "sys/mounts")
    assert writer.summaries == [("request", "sys/mounts", ""), ("response", "sys/mounts", "")]


async def test_audit_entry_of_a_read_matches_the_response_after_the_secret_changes(audited):
    node, writer = audited
    builder = next(iter(node.core.components.audit._builders.values()))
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
        for query in ({}, {}, {"version": 1}, {}):
            if path != "secret/metadata/x" or operation != "delete":
                response = await node.request("read", "secret/data/x", **query)
                assert writer.entries[-1]["response"]["data"] == builder.hasher.hash_tree(response.data, frozenset())
    await node.request("update", "sys/mounts/secret/tune", audit_non_hmac_response_keys=["a"])
    await node.request("read", "secret/data/x")
    assert writer.entries[-1]["response"]["data"]["data"] == {"a": "5"}


async def test_denied_request_is_recorded_in_the_request_entry_and_the_response_entry(audited):
    node, writer = audited
    await node.policy("p", 'path "x" { capabilities = ["read"] }')
    token = await node.token("p")
    writer.entries.clear()
    await node.expect_error("read", "sys/mounts", token)
    assert [entry_type for entry_type, path, error in writer.summaries if "permission denied" in error] == [
        "request",
        "response",
    ]
    assert writer.entries[0]["auth"]["policy_results"] == {"allowed": False}


async def test_invalid_token_is_recorded_only_as_a_hash(audited):
    node, writer = audited
    assert isinstance(await node.expect_error("read", "secret/data/x", "hvs.guessed"), errors.PermissionDenied)
    assert await node.expect_error("update", "sys/wrapping/unwrap", "hvs.guessed")
    assert [entry_type for entry_type, *_ in writer.summaries] == ["request", "response"] * 2
    assert "guessed" not in json.dumps(writer.entries)


@pytest.mark.guarantee(label="G54")
async def test_request_is_not_executed_unless_it_is_recorded(audited):
    node, writer = audited
    writer.fails_on = "request"
    error = await node.expect_error("update", "secret/data/x", data={"a": 1})
    assert "was not executed" in error.messages[0]
    writer.fails_on = ""
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.NotFound)


@pytest.mark.parametrize("lost", ["request", "response"])
async def test_response_is_withheld_unless_the_request_and_response_audit_entries_are_stored(audited, lost):
    node, writer = audited
    await node.request("update", "secret/data/x", data={"a": 1})
    writer.fails_on = lost
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.Internal)


async def test_devices_can_be_managed_while_auditing_fails(audited):
    node, writer = audited
    writer.fails_on = "request"
    assert "test/" in (await node.request("read", "sys/audit")).data
    await node.expect_error("delete", "sys/audit/test", "hvs.guessed")
    await node.request("delete", "sys/audit/test")
    await node.request("read", "sys/mounts")


async def test_seal_response_is_recorded(audited):
    node, writer = audited
    await node.request("update", "sys/seal")
    assert writer.summaries == [("request", "sys/seal", ""), ("response", "sys/seal", "")]


async def test_unencodable_entry_fails_only_its_own_request(audited):
    node, _ = audited
    await node.request("update", "sys/config/auditing/request-headers/X-Any", hmac=False)
    good, failed, bytes_in_header = await asyncio.gather(
        node.request("read", "sys/mounts"),
        node.expect_error("read", "secret/data/\ud800"),
        node.request("read", "sys/mounts", headers={"X-Any": "\udcff"}),
    )
    assert good.data
    assert bytes_in_header.data
    assert isinstance(failed, errors.Internal)


async def test_rate_limited_request_is_recorded_only_if_configured(audited):
    node, writer = audited
    await node.request("update", "sys/quotas/rate-limit/r", path="secret/", rate=0.001)
    await node.expect_error("read", "secret/data/x")
    writer.entries.clear()
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.TooManyRequests)
    assert not writer.entries
    await node.request("update", "sys/quotas/config", enable_rate_limit_audit_logging=True)
    writer.entries.clear()
    assert isinstance(await node.expect_error("read", "secret/data/x"), errors.TooManyRequests)
    assert len(writer.entries) == 2


async def test_audited_headers_are_logged_plain_or_hashed(audited):
    node, writer = audited
    await node.request("update", "sys/config/auditing/request-headers/X-Team", hmac=False)
    await node.request("update", "sys/config/auditing/request-headers/X-Who", hmac=True)
    await node.request("update", "sys/config/auditing/request-headers/X-Vault-Token", hmac=False)
    writer.entries.clear()
    await node.request(
        "read",
        "sys/mounts",
        headers={"X-TEAM": "a", "x-who": "ann", "Authorization": "Bearer x", "X-Vault-Token": "root"},
    )
    headers = writer.entries[0]["request"]["headers"]
    assert headers["x-team"] == ["a"]
    assert headers["x-who"] == [node.core.components.audit.hash_for_device("test/", "ann")]
    assert headers["x-vault-token"] == [node.core.components.audit.hash_for_device("test/", "root")]
    assert len(headers) == 3


async def record_correlation_id(node, writer):
    """Send a request with `X-Correlation-Id`, and return the values in its audit entry."""
    writer.entries.clear()
    await node.request("read", "sys/mounts", headers={"X-Correlation-Id": "job 7", "User-Agent": "curl"})
    headers = writer.entries[0]["request"].get("headers", {})
    assert "user-agent" not in headers
    return headers.get("x-correlation-id")


async def test_correlation_id_is_logged_in_plaintext_by_default_and_after_other_headers_change(audited):
    node, writer = audited
    path = "sys/config/auditing/request-headers"
    assert (await node.request("read", path)).data == {"headers": {"x-correlation-id": {"hmac": False}}}
    assert await record_correlation_id(node, writer) == ["job 7"]
    await node.request("update", f"{path}/X-Team")
    await node.request("delete", f"{path}/X-Team")
    assert await record_correlation_id(node, writer) == ["job 7"]


async def test_correlation_id_can_be_hashed_or_deleted(audited):
    node, writer = audited
    path = "sys/config/auditing/request-headers"
    await node.request("delete", f"{path}/X-Correlation-ID")
    await node.request("update", f"{path}/X-Team")
    assert await record_correlation_id(node, writer) is None
    assert node.core.components.settings.read("audited-headers") == {"x-team": {"hmac": False}}
    await node.request("update", f"{path}/X-Correlation-ID", hmac=True)
    assert await record_correlation_id(node, writer) == [node.core.components.audit.hash_for_device("test/", "job 7")]


@pytest.mark.parametrize("stored", [{}, {"x-team": {"hmac": True}}, {"x-correlation-id": {"hmac": True}}])
async def test_headers_that_an_earlier_release_stored_get_no_default(audited, stored):
    """Such a record comes from an upgrade, a restore or an older active node. A deletion left no other trace in it."""
    node, writer = audited
    await node.core.components.settings.write("audited-headers", stored)
    assert (await node.request("read", "sys/config/auditing/request-headers")).data == {"headers": stored}
    assert await record_correlation_id(node, writer) != ["job 7"]


@pytest.mark.integration
async def test_audited_requests_create_no_reference_cycles(audited):
    """The server rarely runs the garbage collector, so a cycle per request would exhaust memory."""
    node, _ = audited
    await node.request("read", "sys/mounts")
    gc.collect()
    with gc_disabled():
        for _ in range(50):
            await node.request("read", "sys/mounts")
        assert gc.collect() < 50


async def test_denied_sys_audit_request_is_not_recorded_while_the_spool_is_full(audited):
    """Any caller could otherwise grow the spool beyond its limit."""
    node, writer = audited
    writer.fails_on = "request"
    await node.expect_error("delete", "sys/audit/test", "hvs.guessed")
    assert writer.entries == []


@pytest.mark.parametrize(
    ("where", "secrets"), [(Where.ACTIVE, ()), (Where.DEFAULT, (SecretType("creds", None),))], ids=["active", "leasing"]
)
async def test_read_with_side_effects_is_not_executed_unless_it_is_recorded(audited, where, secrets):
    node, writer = audited
    calls = []

    async def issue(engine, request):
        calls.append(request.path)

    paths = (Path("creds", read=issue, where=where),)
    node.core.components.plugins.register(EngineType(name="e", summary="", create=Engine, paths=paths, secrets=secrets))
    await node.request("update", "sys/mounts/e", type="e")
    writer.fails_on = "request"
    assert "was not executed" in (await node.expect_error("read", "e/creds")).messages[0]
    assert not calls


async def test_path_that_only_shares_a_prefix_with_sys_audit_fails_while_the_spool_is_full(audited):
    node, writer = audited
    writer.fails_on = "request"
    assert isinstance(await node.expect_error("update", "sys/audit-hash/test", input="x"), errors.Internal)
    assert writer.entries == []


async def test_slow_read_response_is_withheld_if_the_audit_entry_of_its_request_was_not_stored(audited):
    node, writer = audited

    async def read_slowly(engine, request):
        await asyncio.sleep(0)
        writer.fails_on = ""

    paths = (Path("x", read=read_slowly),)
    node.core.components.plugins.register(EngineType(name="e", summary="", create=Engine, paths=paths))
    await node.request("update", "sys/mounts/e", type="e")
    writer.fails_on = "request"
    assert "is withheld" in (await node.expect_error("read", "e/x")).messages[0]


async def test_unexpected_exception_is_recorded_without_its_message(audited):
    node, writer = audited

    async def fail(engine, request):
        raise ValueError("hunter2")

    paths = (Path("x", read=fail),)
    node.core.components.plugins.register(EngineType(name="e", summary="", create=Engine, paths=paths))
    await node.request("update", "sys/mounts/e", type="e")
    with pytest.raises(ValueError, match="hunter2"):
        await node.request("read", "e/x")
    assert writer.summaries[-1] == ("response", "e/x", "ValueError")
