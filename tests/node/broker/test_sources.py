"""Services whose secret is outside KV: their access rules, and the life of a credential. No test starts a process."""

import asyncio
import time
from datetime import UTC, datetime
from itertools import product

import pytest
from support.broker.fakes import CHUNKED_HEAD, build_chunk, build_response
from support.broker.issuer import READ_SOURCE, REVOKE_LEASES, SOURCE, TTL_SECONDS
from support.harness.namespaces import create_namespaces
from support.harness.polling import wait_until

from strongroom_client.response import Response
from strongroom_node.broker import sources
from strongroom_node.broker.errors import BrokerFailed
from strongroom_node.broker.rotation import parse_lifetime
from strongroom_node.sdk.errors import BadRequest, Internal

BOTH_BROKERS = pytest.mark.parametrize("mode", ["local", "shared"])
REFRESH_SECONDS = TTL_SECONDS * 2 // 3
APPROVAL = 'control_group { factor "f" { identity { group_names = ["g"]\n approvals = 1 } } }'


async def start(bench, mode="local"):
    """Start a broker that has read its first credential."""
    broker = await bench.start_broker(mode, bench.service(secret=SOURCE))
    assert await send(broker) == 1
    return broker


async def send(broker) -> int | tuple[int, str]:
    """Send a request, and return the number of the credential that the API got, or the broker's error."""
    reply = await broker.request("GET /")
    if reply.error[1]:
        return reply.error
    return int(broker.bench.api.requests[-1].get_all("authorization")[0].rpartition("-")[2])


async def wait_for_leases(issuer, count: int) -> None:
    async with asyncio.timeout(30):
        while len(await issuer.list_lease_ttls()) != count:
            await asyncio.sleep(0.005)


# --- Access rules


@pytest.mark.parametrize(
    ("mode", "rule"),
    [
        *product(("local", "shared"), ('capabilities = ["list"]', f'capabilities = ["read"]\n {APPROVAL}')),
        ("local", None),
    ],
)
@pytest.mark.guarantee(label="G73")
async def test_cached_credential_is_not_used_after_its_reader_has_lost_access(bench, issuer, mode, rule):
    await bench.node.policy("reader", READ_SOURCE + REVOKE_LEASES)
    bench.reader_token = await bench.node.token("default", "reader")
    broker = await start(bench, mode)
    if rule is None:
        await bench.node.request("update", "auth/token/revoke", token=bench.reader_token)
    else:
        await bench.node.policy("reader", f'path "issuer/*" {{ {rule} }}\n{REVOKE_LEASES}')
    assert await send(broker) == (403, "secret_denied")
    assert len(bench.api.requests) == 1


@pytest.mark.guarantee(label="G73")
async def test_cached_credential_is_not_used_without_the_server(bench, issuer, monkeypatch):
    monkeypatch.setattr(sources.server_api, "RETRIES", 0)
    issuer.lease_seconds, issuer.fields = 0, {"ttl": 60}
    broker = await start(bench)
    await bench.node.request("update", "sys/seal")
    assert await send(broker) == (503, "server_unavailable")


@BOTH_BROKERS
async def test_each_request_with_a_cached_credential_is_audited_once(bench, issuer, mode):
    broker = await start(bench, mode)
    entries = await bench.enable_audit()
    for path in ("/a", "/b"):
        await broker.request(f"GET {path}")
    requests = [entry["request"] for entry in entries if entry["type"] == "request"]
    names = [name for request in requests for name in request.get("headers", {}).get("x-correlation-id", ())]
    assert names == [f"broker/api GET {bench.authority}{path}" for path in ("/a", "/b")]


async def test_callers_of_a_shared_broker_use_one_credential_that_they_cannot_read(bench, issuer):
    broker = await start(bench, "shared")
    await bench.node.expect_error("read", SOURCE, bench.caller_token)
    broker.password = await bench.create_token('path "broker/api" { capabilities = ["read"] }')
    assert await send(broker) == 1
    broker.password = bench.reader_token
    assert await send(broker) == (403, "permission_denied")


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"ttl": 0},
        {"ttl": True},
        {"ttl": "MARKED"},
        {"expire_time": "MARKED"},
        {"expire_time": "2999-01-01T00:00:00"},
        {"expire_time": "2001-01-01T00:00:00Z"},
    ],
)
async def test_source_without_a_lifetime_starts_nothing(bench, issuer, fields):
    issuer.lease_seconds, issuer.fields = 0, fields
    with pytest.raises(BrokerFailed, match=f"states no lifetime.*{SOURCE}") as error:
        await bench.start_local(bench.service(secret=SOURCE))
    assert "MARKED" not in str(error.value)


def test_refresh_interval_without_a_lease_is_no_lifetime():
    assert not parse_lifetime(Response(200, {}, b'{"lease_duration": 2764800, "data": {}}'))


@pytest.mark.parametrize("namespace", ["", "team/"])
@pytest.mark.parametrize("path", ["auth/token/lookup-self", "auth/approle/role/a", "sys/auth", "cubbyhole/a"])
@pytest.mark.guarantee(label="G73")
async def test_source_outside_the_secrets_engines_is_not_read(bench, namespace, path):
    await create_namespaces(bench.node, "team")
    await bench.node.request("update", f"{namespace}sys/auth/approle", type="approle")
    bench.reader_token = await bench.create_token('path "*" { capabilities = ["read"] }')
    entries = await bench.enable_audit()
    with pytest.raises(BrokerFailed, match=f"must be in a secrets engine.*{namespace}{path}"):
        await bench.start_local(bench.service(secret=namespace + path))
    assert path not in {entry["request"]["path"] for entry in entries}


async def test_role_may_have_the_name_of_a_system_path(bench, issuer):
    assert await send(await bench.start_local(bench.service(secret="issuer/creds/auth"))) == 1


async def test_source_that_needs_approval_starts_nothing_and_requests_none(bench, issuer):
    bench.reader_token = await bench.create_token(f'path "issuer/*" {{ capabilities = ["read"]\n {APPROVAL} }}')
    entries = await bench.enable_audit()
    with pytest.raises(BrokerFailed, match=f"{SOURCE}.*approv"):
        await bench.start_local(bench.service(secret=SOURCE))
    assert SOURCE not in {entry["request"]["path"] for entry in entries}


@BOTH_BROKERS
@pytest.mark.guarantee(label="G69")
async def test_response_is_masked_with_the_current_and_the_previous_credential(bench, issuer, mode):
    broker = await start(bench, mode)
    bench.api.response = build_response(b"MARKED-key-1 MARKED-key-2")
    issuer.fields = {"key": "MARKED-key-2", "access_key": "", "secret_key": "", "session_token": ""}
    for _ in range(2):  # the second read returns the same credential, which must not displace the first
        bench.clock.advance(REFRESH_SECONDS)
        assert (await broker.request("GET /")).body == b"************ ************"
    assert issuer.read_count == 3


async def test_unusable_previous_credential_is_not_masked(bench, issuer):
    broker = await start(bench)
    for fields, result in (({"key": ""}, (502, "key_invalid")), ({}, 3)):
        issuer.fields = fields
        bench.clock.advance(REFRESH_SECONDS)
        assert await send(broker) == result


# --- The life of a credential


@pytest.mark.parametrize("name", ["lease", "ttl", "token_ttl"])
async def test_credential_is_replaced_after_two_thirds_of_its_shortest_lifetime(bench, issuer, name):
    issuer.lease_seconds = 30 if name == "lease" else TTL_SECONDS
    issuer.fields = {name: 30}
    broker = await start(bench)
    bench.clock.advance(19.9)
    assert await send(broker) == 1
    issuer.fields = {}
    bench.clock.advance(0.2)
    assert await send(broker) == 2


@pytest.mark.parametrize("clock_error_seconds", [-86400, 86400])
async def test_expire_time_is_relative_to_the_servers_clock(bench, issuer, monkeypatch, clock_error_seconds):
    monkeypatch.setattr(bench.clock, "time", lambda: time.time() + clock_error_seconds)
    issuer.lease_seconds = 0
    issuer.fields = {"expire_time": datetime.fromtimestamp(time.time() + 3600, UTC).isoformat()}
    broker = await start(bench)
    for seconds, number in ((2300, 1), (100, 2)):
        bench.clock.advance(seconds)
        assert await send(broker) == number


@pytest.mark.parametrize(("headers", "seconds"), [({"Date": "Fri, 15 Jan 2027 08:00:00 GMT"}, 29), ({}, 0)])
def test_expire_time_counts_from_the_end_of_the_second_in_the_date_header(headers, seconds):
    assert parse_lifetime(Response(200, headers, b'{"data": {"expire_time": "2027-01-15T08:00:30Z"}}')) == seconds


async def test_lease_of_a_century_is_used_and_ended(bench, issuer):
    issuer.lease_seconds = 100 * 365 * 86400
    await bench.node.request("update", "sys/mounts/issuer/tune", max_lease_ttl=issuer.lease_seconds)
    async with bench.open_scope():
        await start(bench)
    await wait_for_leases(issuer, 0)


async def test_caching_proxy_does_not_return_the_lease_that_is_being_replaced(bench, issuer):
    await bench.use_caching_proxy()
    broker = await start(bench)
    bench.clock.advance(REFRESH_SECONDS)
    assert await send(broker) == 2


async def test_services_and_concurrent_requests_share_one_read(bench, issuer):
    broker = await bench.start_local(bench.service(secret=SOURCE), bench.service("/b", name="b", secret=SOURCE))
    issuer.may_respond.clear()
    bench.clock.advance(REFRESH_SECONDS)
    requests = [asyncio.create_task(broker.request(f"GET {path}")) for path in ("/a", "/b")]
    await wait_until(lambda: len(bench.clock.delays) == 2)
    issuer.may_respond.set()
    await asyncio.gather(*requests)
    assert [request.get_all("authorization") for request in bench.api.requests] == [["Bearer MARKED-key-2"]] * 2
    assert issuer.read_count == 2


@pytest.mark.parametrize(
    ("error", "result"),
    [(Internal("down"), (503, "server_unavailable")), (BadRequest("no"), (403, "secret_denied"))],
)
async def test_former_credential_serves_until_its_expiry_while_reads_fail(bench, issuer, error, result):
    broker = await start(bench)
    issuer.error = error
    bench.clock.advance(TTL_SECONDS - 1)
    assert [await send(broker), await send(broker), issuer.read_count] == [1, 1, 2]
    assert SOURCE in bench.notes[0]
    bench.clock.advance(1)
    assert [await send(broker), await send(broker), issuer.read_count] == [result, result, 3]
    issuer.error = None
    bench.clock.advance(1)
    assert await send(broker) == 4


async def test_slow_read_delays_a_request_only_briefly_unless_the_former_credential_is_about_to_expire(bench, issuer):
    broker = await start(bench)
    issuer.may_respond.clear()
    bench.clock.advance(REFRESH_SECONDS)
    request = asyncio.create_task(send(broker))
    await bench.clock.skip(sources.REFRESH_WAIT_SECONDS)
    assert await request == 1
    bench.clock.advance(5)
    assert await send(broker) == 1
    bench.clock.advance(TTL_SECONDS - REFRESH_SECONDS - 7)  # 1.5 seconds remain
    entries = await bench.enable_audit()
    request = asyncio.create_task(send(broker))
    await wait_until(lambda: any(entry["type"] == "response" for entry in entries))
    await asyncio.wait([request], timeout=0.02)
    issuer.may_respond.set()
    assert (await request, issuer.read_count) == (2, 2)


async def test_credential_that_expires_during_its_read_is_not_used(bench, issuer):
    issuer.may_respond.clear()
    starting = asyncio.create_task(bench.start_local(bench.service(secret=SOURCE)))
    await wait_until(lambda: issuer.read_count)
    bench.clock.advance(TTL_SECONDS)
    issuer.may_respond.set()
    with pytest.raises(BrokerFailed, match=f"has expired.*{SOURCE}"):
        await starting


@pytest.mark.parametrize(("status", "number"), [(401, 2), (403, 2), (404, 1)])
async def test_rejected_credential_is_replaced_at_most_once_in_ten_seconds(bench, issuer, status, number):
    tunnel = await (await start(bench)).open_tunnel()
    bench.api.response = build_response(b"no", status=f"{status} No")
    for seconds, read_count in ((0, 1), (9, 1), (1, number), (9, number)):
        bench.clock.advance(seconds)
        reply = await tunnel.request("GET /")
        assert (reply.status, reply.body, issuer.read_count) == (status, b"no", read_count)


async def test_replaced_lease_ends_after_its_last_request_whose_rejection_keeps_the_new_one(bench, issuer):
    broker = await start(bench)
    may_finish = asyncio.Event()

    async def respond_slowly(request, writer):
        writer.write(CHUNKED_HEAD.replace(b"200", b"401") + build_chunk(b"first\n"))
        await may_finish.wait()
        writer.write(build_chunk(b""))

    bench.api.response = respond_slowly
    tunnel = await broker.open_tunnel()
    tunnel.send("GET /")
    await tunnel.read_until(b"first")
    bench.api.response = build_response()
    bench.clock.advance(REFRESH_SECONDS)
    assert [await send(broker), await send(broker)] == [2, 2]
    assert len(await issuer.list_lease_ttls()) == 2
    may_finish.set()
    await wait_for_leases(issuer, 1)
    bench.clock.advance(60)
    assert await send(broker) == 2


@BOTH_BROKERS
async def test_leases_end_with_the_broker(bench, issuer, mode):
    async with bench.open_scope():
        await start(bench, mode)
        assert await issuer.list_lease_ttls() == [TTL_SECONDS]
    await wait_for_leases(issuer, 0)


async def test_shared_broker_whose_token_is_revoked_exits_without_waiting_for_a_login(bench, issuer):
    async with bench.open_scope():
        await start(bench, "shared")
        await bench.node.request("update", "auth/token/revoke", token=bench.reader_token)
    assert "stays valid" not in bench.log.getvalue()


async def test_lease_is_shortened_if_the_token_may_not_revoke_it(bench, issuer):
    bench.reader_token = await bench.create_token(READ_SOURCE)
    async with bench.open_scope():
        await start(bench)
    assert (await issuer.list_lease_ttls(), bench.notes) == ([1], [])


@pytest.mark.parametrize(("lease_seconds", "seconds", "note_count"), [(60, 59, 1), (60, 60, 0), (0, 0, 0)])
async def test_only_a_valid_lease_that_cannot_be_ended_is_reported(bench, issuer, lease_seconds, seconds, note_count):
    issuer.lease_seconds, issuer.fields = lease_seconds, {"ttl": 60}
    bench.reader_token = await bench.create_token(
        READ_SOURCE + 'path "sys/leases/*" { policy = "deny" }', no_default_policy=True
    )
    async with bench.open_scope():
        await start(bench)
        bench.clock.advance(seconds)
    assert len(bench.notes) == note_count


async def test_mistake_in_a_later_service_ends_the_lease_of_an_earlier_one(bench, issuer):
    with pytest.raises(BrokerFailed, match="secret/api"):
        await bench.start_local(bench.service(secret=SOURCE), bench.service("/b", name="b"))
    assert issuer.read_count == 1
    await wait_for_leases(issuer, 0)


async def test_cancelled_start_ends_the_lease_of_the_read_in_flight(bench, issuer):
    issuer.may_respond.clear()
    starting = asyncio.create_task(bench.start_local(bench.service(secret=SOURCE)))
    await wait_until(lambda: issuer.read_count)
    starting.cancel()
    entries = await bench.enable_audit()
    issuer.may_respond.set()
    await asyncio.wait([starting])
    assert any(entry["request"]["path"].startswith("sys/leases/revoke/") for entry in entries)


async def test_shared_broker_replaces_its_credential_after_a_new_login(bench, issuer):
    broker = await start(bench, "shared")
    (bench.directory / "token").write_text(await bench.create_token(READ_SOURCE + REVOKE_LEASES))
    await broker.agent.auth.renewer.log_in()
    bench.clock.advance(1)
    assert await send(broker) == 2
