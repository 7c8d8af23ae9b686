"""A secondary serves reads within its staleness bound, and changes neither shared records nor external systems."""

import asyncio
import json
import socket
from contextlib import suppress
from dataclasses import replace

import pytest
from support.fakes.rabbitmq import running_rabbitmq
from support.harness.catalog import list_paths, mount_everything
from support.harness.clients.subscriber import subscribe
from support.harness.inline_auth import build_inline_headers
from support.harness.namespaces import request_in

from strongroom_node.ha.index_header import format_index_header
from strongroom_node.sdk.errors import (
    BadRequest,
    NoActiveNode,
    NotFound,
    PermissionDenied,
    PreconditionFailed,
    RedirectToActive,
    RequestError,
)
from strongroom_node.sdk.path import PathTable, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sites import admission, gate
from strongroom_node.sites.messages import Pull
from strongroom_node.usage.totals import decode_chunk
from strongroom_storage.errors import WriteFenced

pytestmark = pytest.mark.integration

OPERATION_ATTEMPT = "sys/replication/dr/secondary/generate-operation-token/attempt"


async def test_without_serve_reads_a_secondary_serves_only_site_local_paths(pair):
    await pair.link(serve_reads=False)
    for operation, path in (("read", "kv/config"), ("update", "kv/data/a"), ("read", "sys/generate-root/attempt")):
        assert str(await pair.west.expect_error(operation, path)) == "path disabled in replication DR secondary mode"
    assert (await pair.west.read("sys/ha-status"))["nodes"]
    assert pair.west.core.build_health_status()["replication_dr_mode"] == "secondary"


async def test_secondary_serves_reads_and_transit_operations_and_redirects_writes(pair):
    east, west = pair.east, pair.west
    await east.request("update", "sys/mounts/transit", type="transit")
    await east.request("update", "transit/keys/k")
    ciphertext = (await east.write("transit/encrypt/k", plaintext="aGk="))["ciphertext"]
    limited = (await east.request("update", "auth/token/create", num_uses=3)).auth.client_token
    await pair.link()
    assert (await west.write("transit/decrypt/k", ciphertext=ciphertext))["plaintext"] == "aGk="
    for operation, path, more in (
        ("update", "kv/data/a", {"data": {}}),
        ("update", "transit/encrypt/new", {"plaintext": "aGk="}),
        ("read", "kv/config", {"token": limited}),
    ):
        error = await west.expect_error(operation, path, **more)
        assert isinstance(error, RedirectToActive)
        assert error.address == east.address


async def test_secondary_does_not_redirect_to_a_former_primary_that_would_redirect_again(pair):
    east, west, north = pair.east, pair.west, await pair.add_site("north")
    await pair.link()
    await north.dr("secondary/config", serve_reads=True)
    await pair.follow("enable", north, await pair.issue_token(east, "north"))
    await pair.converge(east, north)
    await east.dr("primary/demote")
    await west.dr("secondary/promote")
    await pair.converge(west, east)
    await pair.until(lambda: "not the primary" in north.core.replication.context.last_error)
    assert isinstance(await north.expect_error("update", "kv/data/a", data={}), NoActiveNode)


async def test_secondary_redirects_a_request_that_needs_control_group_approval(pair):
    east, west = pair.east, pair.west
    stanza = 'control_group { factor "f" { identity { group_names = ["g"]\n approvals = 1 } } }'
    await east.request("update", "kv/data/a", data={"value": "controlled"})
    await east.request("update", "sys/policies/acl/gated", policy=f'path "kv/*" {{ capabilities = ["read"] {stanza} }}')
    token = (await east.request("update", "auth/token/create", policies=["gated"])).auth.client_token
    pending = (await east.request("read", "kv/data/a", token=token)).wrap_info
    await pair.link()
    assert isinstance(await west.expect_error("read", "kv/data/a", token=token), RedirectToActive)
    assert isinstance(await west.expect_error("update", "sys/wrapping/unwrap", token=pending.token), RedirectToActive)


async def test_new_token_works_on_the_secondary_immediately_in_root_and_in_a_namespace(pair):
    await pair.link()
    await pair.east.request("update", "sys/namespaces/team")
    await pair.converge(pair.east, pair.west)
    for prefix in ("", "team/"):
        token = (
            await pair.east.request("update", prefix + "auth/token/create", policies=["default"])
        ).auth.client_token
        assert (await pair.west.read(prefix + "auth/token/lookup-self", token=token))["policies"] == ["default"]


@pytest.mark.guarantee(label="G34")
async def test_reads_are_rejected_after_max_staleness_and_after_a_restart_until_a_pull_returns(pair):
    east, west = pair.east, pair.west
    await pair.link()
    await west.dr("secondary/config", max_staleness=2)
    await east.request("update", "kv/data/a", data={"value": "old"})
    await pair.converge(east, west)
    await pair.partition()
    await east.request("update", "kv/data/a", data={"value": "new"})
    await asyncio.sleep(2)
    assert isinstance(await west.expect_error("read", "kv/data/a"), NoActiveNode)
    await west.dr("secondary/config", max_staleness=3600, dr_operation_token=await west.generate_operation_token())
    assert (await west.read("kv/data/a"))["data"] == {"value": "old"}
    await west.stop()
    await west.start()
    assert isinstance(await west.expect_error("read", "kv/data/a"), NoActiveNode)
    pair.is_partitioned = False
    await pair.converge(east, west)
    assert (await west.read("kv/data/a"))["data"] == {"value": "new"}


@pytest.mark.guarantee(label="G34")
async def test_stale_or_fenced_site_accepts_tokens_of_the_primary_only_for_failover_paths(pair, monkeypatch):
    east, west = pair.east, pair.west
    monkeypatch.setattr(admission, "INDEX_TIMEOUT_SECONDS", 0)
    await pair.link()
    await pair.partition()
    west.core.replication.context.caught_up_at -= 3600
    requests = (
        ("read", "sys/storage/raft/snapshot"),
        ("read", "sys/config/state/sanitized"),
        ("update", "sys/seal"),
        ("update", "sys/replication/dr/secondary/config"),
    )
    for operation, path in requests:
        assert "DR operation token" in str(await west.expect_error(operation, path))
    west.core.seal_manager.access.configure(["rekey"])
    assert (await west.read("sys/rekey/init"))["started"] is False
    west.core.seal_manager.access.configure([])
    assert "DR operation token" in str(await west.expect_error("read", "sys/rekey/init"))
    assert isinstance(await west.expect_error("read", OPERATION_ATTEMPT, token="none"), PermissionDenied)
    operation_token = await west.generate_operation_token()
    for path in ("sys/rekey/init", "sys/ha-status"):
        assert await west.read(path, token=operation_token)
    assert isinstance(await west.expect_error("read", "kv/config", token=operation_token), NoActiveNode)
    assert await west.request("read", "sys/metrics")
    await west.dr("secondary/promote", force=True)
    pair.is_partitioned = False
    await pair.until(lambda: east.phase == "fenced")
    for operation, path in requests:
        assert "DR operation token" in str(await east.expect_error(operation, path))
    assert "exact" in await east.read("sys/replication/dr/lost")


async def test_secondary_read_is_never_older_than_the_index_header_of_the_request(pair, monkeypatch):
    east, west = pair.east, pair.west
    await pair.link()

    async def write(value):
        await east.request("update", "kv/data/a", data={"value": value})
        return {
            "X-Vault-Index": format_index_header(east.core.components.settings.cluster_id(), east.store.applied_index)
        }

    monkeypatch.setattr(gate, "INDEX_TIMEOUT_SECONDS", 60)
    for value in "abc":
        replicated = await write(value)
        assert (await west.read("kv/data/a", headers=replicated))["data"] == {"value": value}
    monkeypatch.setattr(gate, "INDEX_TIMEOUT_SECONDS", 0.05)
    await pair.partition()
    lost = await write("lost")
    assert isinstance(await west.expect_error("read", "kv/data/a", headers=lost), PreconditionFailed)
    await west.dr("secondary/promote", force=True)
    assert isinstance(await west.expect_error("read", "kv/data/a", headers=lost), PreconditionFailed)
    assert (await west.read("kv/data/a", headers=replicated))["data"] == {"value": "c"}


async def test_watch_index_includes_a_site_offset_so_that_a_site_switch_reports_a_change(pair):
    await pair.east.request("update", "kv/data/a", data={"a": "b"})
    await pair.link()
    offsets = {site.core.components.watchers.site_offset for site in pair.sites}
    for site in pair.sites:
        chunks = (await site.request("update", "sys/watch", paths={"kv/data/a": None})).stream.pieces
        body = b"".join([chunk async for chunk in chunks])
        chunks.close()
        assert min(offsets) <= json.loads(body)["data"]["changed"]["kv/data/a"] < 2**53
    assert min(offsets) >= 2**40


async def test_subscriber_resumes_on_a_secondary_until_the_secondary_is_stale(pair):
    east, west = pair.east, pair.west
    await pair.link()
    async with subscribe(west.address, east.token) as subscriber:  # redirected, because only the primary can record
        await east.request("update", "kv/data/a", data={"a": "b"})
        assert await subscriber.receive_path() == "kv/data/a"
    await east.request("update", "kv/data/b", data={"a": "b"})
    await pair.converge(east, west)
    async with subscribe(west.address, east.token, after=subscriber.position) as subscriber:
        metadata = (await subscriber.receive())["data"]["event"]["metadata"]
        assert await west.read(metadata["data_path"], headers={"X-Vault-Index": metadata["vault_index"]})
        assert metadata["path"] == "kv/data/b"
        await pair.partition()
        west.core.replication.context.caught_up_at -= 3600
        assert await subscriber.expect_close() == 1013


async def test_reads_on_a_secondary_are_counted_by_the_primary(pair):
    east, west = pair.east, pair.west
    await east.request("update", "kv/data/a", data={"a": "b"})
    await pair.link()
    await east.core.usage.flush()
    await west.dr("secondary/config", max_staleness=3600)
    await pair.partition()
    await west.read("kv/data/a")
    pair.is_partitioned = False
    await pair.converge(east, west)
    assert await west.core.usage.flush()
    chunks = (east.store.barrier.read(key) for key in east.read_records() if key.startswith(b"counters/requests/"))
    counted = [counter for chunk in chunks for counter in decode_chunk(chunk)]
    assert any("kv/data/a" in repr(counter) and "read" in repr(counter) for counter in counted)
    await pair.converge(east, west)


async def test_no_route_on_a_secondary_changes_a_replicated_record_or_calls_an_external_system(pair, monkeypatch):
    east, west = pair.east, pair.west
    await east.request("update", "sys/remount", body={"from": "kv", "to": "secret"})
    await mount_everything(east)
    await east.request("update", "sys/mounts/accounts", type="accounts")
    await east.request("read", "accounts/creds")
    with running_rabbitmq() as rabbitmq:
        await east.request("update", "rabbitmq/config/connection", **rabbitmq.connection)
        await east.request("update", "rabbitmq/roles/123456789012", tags="management")
        await pair.link()
        await west.dr("secondary/config", max_staleness=3600)
        await pair.partition()
        before, accounts, requests = west.read_records(), set(pair.accounts.existing), len(rabbitmq.requests)
        connections = []
        monkeypatch.setattr(socket.socket, "connect", lambda _socket, address: connections.append(address))
        for url, declaration in list(list_paths(west)):
            if not url.startswith(CHANGES_THE_NODE):
                for operation in declaration.handlers:
                    with suppress(RequestError):
                        await west.request(operation.value.replace("create", "update"), url)
        assert (connections, len(rabbitmq.requests), pair.accounts.existing) == ([], requests, accounts)
    assert west.read_records() == before


CHANGES_THE_NODE = (
    *("sys/replication/dr/secondary/promote", "sys/replication/dr/secondary/disable"),
    *("sys/seal", "sys/step-down", "sys/pprof", "sys/monitor", "sys/loggers"),
)


async def test_only_the_primary_runs_the_background_tasks_that_act_on_external_systems(pair):
    await pair.link()
    duties = ("expiration", "namespaces", "periodic", "maintenance", "usage")
    for primary, secondary in ((pair.east, pair.west), (pair.west, pair.east)):
        await pair.until(lambda primary=primary: "expiration" in primary.core.duties)
        await pair.until(lambda secondary=secondary: "site receiver" in secondary.core.duties)
        assert [name for name in duties if name in secondary.core.duties] == []
        with pytest.raises(WriteFenced):
            await secondary.core.components.node.require_primary()
        await primary.dr("primary/demote")
        await secondary.dr("secondary/promote")
        await pair.converge(secondary, primary)


async def test_operation_token_is_rejected_after_24_hours(pair):
    west, path = pair.west, "sys/storage/raft/configuration"
    await pair.link()
    token = await west.generate_operation_token()
    west.skew_seconds = 24 * 3600 - 300
    assert await west.read(path, token=token)
    west.skew_seconds = 24 * 3600
    assert isinstance(await west.expect_error("read", path, token=token), PermissionDenied)


async def test_operation_token_is_invalid_once_it_is_replaced_or_revoked(pair):
    west, path = pair.west, "sys/storage/raft/configuration"
    await pair.link()
    replaced, current = await west.generate_operation_token(), await west.generate_operation_token()
    assert isinstance(await west.expect_error("read", path, token=replaced), PermissionDenied)
    assert await west.read(path, token="", headers={"X-Vault-DR-Operation-Token": current})
    assert "not the current" in await west.reject_dr("secondary/operation-token/delete")
    await west.dr("secondary/operation-token/delete", token="", dr_operation_token=current)
    assert isinstance(await west.expect_error("read", path, token=current), PermissionDenied)


async def test_site_local_paths_are_disabled_with_a_namespace_header(pair):
    await pair.east.request("update", "sys/namespaces/team")
    await pair.link(serve_reads=False)
    with pytest.raises(BadRequest, match="path disabled"):
        await request_in(pair.west, "team", "read", "sys/key-status", pair.east.token)


async def test_secondary_redirects_logins_and_writes_to_unknown_mounts_but_not_cluster_operations(pair):
    await pair.east.request("update", "sys/auth/userpass", type="userpass")
    await pair.link()
    for path in ("auth/userpass/login/ann", "new-mount/a"):
        assert isinstance(await pair.west.expect_error("update", path, password="x"), RedirectToActive)
    for path in ("sys/rotate", "sys/drill", "sys/generate-root/attempt", "sys/storage/raft/snapshot-force"):
        assert "path disabled" in str(await pair.west.expect_error("update", path)), path


async def test_a_write_to_an_unknown_system_path_is_rejected_and_not_redirected(pair):
    """A primary with a later version may know the path, and the caller may have meant this site."""
    await pair.link()
    for path in ("sys/unknown", "sys/replication/dr/secondary/unknown", "sys/storage/raft/unknown"):
        for operation in ("update", "patch", "delete"):
            for token in (pair.east.token, ""):
                error = await pair.west.expect_error(operation, path, token=token)
                assert isinstance(error, BadRequest)
                assert str(error) == admission.PATH_DISABLED
        assert isinstance(await pair.west.expect_error("read", path), NotFound)
        assert isinstance(await pair.west.expect_error("read", path, token=""), PermissionDenied)


async def test_pulls_from_a_demoted_primary_do_not_reset_the_staleness_of_a_secondary(pair):
    """Another secondary may have been promoted, and may be acknowledging writes."""
    west = pair.west
    await pair.link()
    await pair.east.dr("primary/demote")

    async def wait_for_pulls():
        for _ in range(2):
            with west.hold_responses(Pull) as held:
                await pair.until(lambda held=held: held)

    await wait_for_pulls()
    west.core.replication.context.caught_up_at -= 3600
    await wait_for_pulls()
    assert isinstance(await west.expect_error("read", "kv/config", token=""), NoActiveNode)


async def test_write_rejected_by_site_fencing_is_not_redirected_if_it_had_a_side_effect(pair):
    """The client would repeat the effect on the primary."""
    await pair.link()
    site_gate = pair.west.core.replication.gate
    request = Request(Operation.UPDATE, "kv/data/a")
    assert isinstance(site_gate.translate_fencing_error(request, WriteFenced()), RedirectToActive)
    request.has_effect = True
    assert "may have had an effect" in str(site_gate.translate_fencing_error(request, WriteFenced()))


async def test_login_is_redirected_even_if_its_path_declares_that_any_node_can_handle_it(pair):
    """A plugin may declare this. The secondary would then verify passwords without the primary's lockout."""
    await pair.east.request("update", "sys/auth/userpass", type="userpass")
    await pair.link()
    route = pair.west.core.components.router.find("auth/userpass/login/ann")
    route.table = PathTable([replace(path, where=Where.ANY_NODE) for path in route.table.paths])
    error = await pair.west.expect_error("update", "auth/userpass/login/ann", password="wrong")
    assert isinstance(error, RedirectToActive)


async def test_secondary_redirects_inline_auth_requests_but_rejects_them_on_site_local_paths(pair):
    await pair.link()
    headers = build_inline_headers("auth/jwt/login")
    with pytest.raises(RedirectToActive):
        await pair.west.core.dispatcher.handle(Request(Operation.READ, "kv/config", headers=headers))
    with pytest.raises(BadRequest, match="on its own paths"):
        await pair.west.core.dispatcher.handle(Request(Operation.UPDATE, "sys/seal", headers=headers))


async def test_each_site_has_its_own_roll_lock(pair):
    await pair.link()
    sites = {"east": pair.east, "west": pair.west}
    for name, site in sites.items():
        await site.request("update", "sys/roll-lock", id=name, ttl="1h")
        await pair.converge(pair.east, pair.west)
    assert [(await site.request("read", "sys/roll-lock")).data["id"] for site in sites.values()] == list(sites)
