"""The limits on connections, heads and time."""

import asyncio
import gc
import re
import weakref
from pathlib import Path

import pytest
from support.broker.bench import KEY, encode_basic
from support.harness.polling import wait_until

from strongroom_node.broker import interceptor, limits, listener, server_api
from strongroom_node.broker.caller import Caller
from strongroom_node.broker.errors import Cause
from strongroom_node.broker.manifest import BUNDLE_VARIABLES, TOOL_CA_VARIABLES

MANUAL = Path(__file__).parents[3] / "docs/operations/broker.md"


async def test_connection_above_the_limit_gets_503_until_another_closes(shared, monkeypatch):
    monkeypatch.setattr(limits, "CONNECTIONS_MAX", 1)
    tunnel = await shared.open_tunnel()
    assert [(await tunnel.request("GET /")).status for _ in range(2)] == [200, 200]
    assert (await shared.request("GET /")).error == (503, "too_many_connections")
    tunnel.writer.close()
    await tunnel.writer.wait_closed()
    for _ in range(100):
        if (await shared.request("GET /")).status == 200:
            return
    pytest.fail("the closed connection still counts")


@pytest.mark.parametrize(("mode", "status"), [("shared", 503), ("local", 200)])
@pytest.mark.guarantee(label="G68")
async def test_token_with_many_connections_gets_no_reserved_one(bench, monkeypatch, mode, status):
    monkeypatch.setattr(limits, "RESERVED_CONNECTIONS", limits.CONNECTIONS_MAX - 2)
    monkeypatch.setattr(limits, "FEW_CONNECTIONS", 1)
    broker = await bench.start_broker(mode)
    assert [(await broker.request("GET /")).status for _ in range(3)] == [200, 200, status]
    if mode == "shared":
        assert [(await broker.request("GET /", password="root")).status for _ in range(2)] == [200, 503]


@pytest.mark.integration
async def test_burst_of_new_connections_below_the_limit_is_served(shared, monkeypatch):
    monkeypatch.setattr(limits, "SERVER_TIMEOUT_SECONDS", 60)
    monkeypatch.setattr(limits, "HEAD_TIMEOUT_SECONDS", 60)
    replies = await asyncio.gather(*(shared.request("GET /") for _ in range(limits.CONNECTIONS_MAX // 2)))
    assert {reply.status for reply in replies} == {200}


@pytest.mark.guarantee(label="G68")
async def test_callers_without_a_token_displace_only_their_own_addresses_connections(shared, monkeypatch):
    monkeypatch.setattr(limits, "ALL_CONNECTIONS_MAX", 4)
    authorized = await shared.open_tunnel()
    await authorized.request("GET /")
    bystander = await shared.open_tunnel()
    flood = [await shared.connect(local_addr=("127.0.0.2", 0)) for _ in range(6)]
    assert [await client.read() for client in flood[:4]] == [b""] * 4
    assert [(await tunnel.request("GET /")).status for tunnel in (authorized, bystander)] == [200, 200]


@pytest.mark.guarantee(label="G68")
async def test_pending_decisions_of_one_address_delay_no_other_address_or_authorized_connection(shared, monkeypatch):
    monkeypatch.setattr(limits, "SERVER_CONNECTIONS_PER_CALLER_MAX", 1)
    require_permission = server_api.require_permission
    pending_tokens = []

    async def delay_invalid_tokens(session, token, *arguments):
        if token.startswith("invalid"):
            pending_tokens.append(token)
            await asyncio.Event().wait()
        await require_permission(session, token, *arguments)

    monkeypatch.setattr(server_api, "require_permission", delay_invalid_tokens)
    authorized = await shared.open_tunnel()
    await authorized.request("GET /")
    for number in range(3):
        (await shared.open_tunnel(password=f"invalid{number}")).send("GET /")
    bystander = await shared.open_tunnel(local_addr=("127.0.0.2", 0))
    assert [(await tunnel.request("GET /")).status for tunnel in (authorized, bystander)] == [200, 200]
    assert pending_tokens == ["invalid0"]


@pytest.mark.parametrize(
    "headers",
    [["A: b"] * limits.HEADERS_MAX, ["A: " + "b" * limits.HEAD_BYTES_MAX], ["A: " + "b" * 16 * limits.HEAD_BYTES_MAX]],
    ids=["count", "complete", "incomplete"],
)
async def test_large_head_gets_431(bench, local, headers):
    assert (await local.request("GET /", *headers)).error == (431, "head_too_large")
    assert (await (await local.connect()).request("CONNECT a:1", *headers)).error == (431, "head_too_large")
    assert not bench.api.requests


@pytest.mark.parametrize("line", [b"a:\r\n", b"a:\n", b" \n"])
async def test_too_many_lines_get_431_before_the_head_is_complete(shared, line):
    client = await shared.connect()
    client.writer.write(b"CONNECT a:1 HTTP/1.1\r\n" + line * (limits.HEADERS_MAX + 1))
    assert (await client.receive()).error == (431, "head_too_large")


async def test_lines_of_a_body_do_not_count_as_headers(local):
    body = b"a\r\n" * 2 * limits.HEADERS_MAX
    headers = [*["A: b"] * (limits.HEADERS_MAX - 3), f"Content-Length: {len(body)}"]
    tunnel = await local.open_tunnel()
    assert (await tunnel.request("PUT /", *headers, "A: b", body=body)).status == 200
    tunnel.send("PUT /", *headers, "Expect: 100-continue")
    await tunnel.read_until(b"\r\n\r\n")
    tunnel.writer.write(body)
    assert (await tunnel.receive()).status == 200


async def test_rejected_connection_is_freed_without_the_garbage_collector(shared, monkeypatch):
    callers = weakref.WeakSet()

    def create_caller(*arguments, **options):
        callers.add(caller := Caller(*arguments, **options))
        return caller

    monkeypatch.setattr(listener, "Caller", create_caller)
    monkeypatch.setattr(limits, "LINGER_SECONDS", 0)
    gc.disable()
    try:
        assert (await shared.request("GET /..", password="invalid")).status == 400
        await wait_until(lambda: not callers, 5)
    finally:
        gc.enable()


async def test_caller_without_a_token_is_disconnected_at_each_step(shared, monkeypatch):
    authorized = await shared.open_tunnel()
    await authorized.request("GET /")
    monkeypatch.setattr(limits, "HEAD_TIMEOUT_SECONDS", 0.02)
    await authorized.request("GET /")
    silent, slow, without_handshake = [await shared.connect() for _ in range(3)]
    slow.writer.write(b"CONNECT a")
    without_handshake.send(f"CONNECT {slow.authority}", f"Proxy-Authorization: Basic {encode_basic('a:unknown')}")
    assert await silent.read() == b""
    assert (await slow.receive()).error == (408, "request_timeout")
    while await without_handshake.read():
        pass
    assert (await authorized.request("GET /")).status == 200


async def test_idle_tunnel_is_closed(local, monkeypatch):
    tunnel = await local.open_tunnel()
    tunnel.send("GET /")
    await tunnel.receive()
    tunnel.send("GET /")
    monkeypatch.setattr(limits, "IDLE_TIMEOUT_SECONDS", 0.01)
    while await tunnel.read():
        pass


async def test_connect_needs_a_port_and_no_body(bench, local):
    for target, headers in (("a.test", []), (bench.authority, ["Content-Length: 1"])):
        assert (await (await local.connect()).request(f"CONNECT {target}", *headers)).error == (400, "invalid_request")


async def test_plaintext_after_connect_is_not_taken_for_a_request_of_the_tunnel(bench, local):
    client = await local.connect()
    injected = f"GET / HTTP/1.1\r\nHost: {bench.authority}\r\n\r\n".encode()
    password = f"Proxy-Authorization: Basic {encode_basic(f'a:{local.password}')}"
    client.send(f"CONNECT {bench.authority}", password, body=injected)
    while await client.read():
        pass
    assert not bench.api.requests


async def test_internal_error_gets_500_and_a_warning_without_its_message(bench, local, monkeypatch):
    async def fail(*_):
        raise ValueError(KEY)

    monkeypatch.setattr(interceptor, "relay_request", fail)
    reply = await local.request("GET /")
    assert reply.error == (500, "internal_error")
    assert KEY.encode() not in reply.raw
    assert re.fullmatch(r"internal error in the broker: ValueError at \S+:\d+", bench.notes.pop())


def test_manual_lists_every_error_and_limit():
    text = MANUAL.read_text()
    for cause in Cause:
        assert re.search(rf"^\| {cause.status} \|[^|]*`{cause.code}`", text, re.MULTILINE), cause
    section = text.partition("\n## Limits\n")[2].partition("\n## ")[0]
    listed = [float(number) * (1024 if unit else 1) for number, unit in re.findall(r"\| ([\d.]+)( KiB)?", section)]
    assert listed == [value for name, value in vars(limits).items() if name.isupper()]


@pytest.mark.parametrize("client", ["aiohttp", "axios", "Java", "Stripe"])
def test_manual_lists_a_common_client_that_does_not_work_by_default(client):
    section = MANUAL.read_text().partition("### Clients\n")[2].partition("\n#")[0]
    assert f"\n| {client}" in section


def test_manual_lists_every_ca_variable():
    text = MANUAL.read_text()
    assert [name for name in (*BUNDLE_VARIABLES, *TOOL_CA_VARIABLES) if f"`{name}`" not in text] == []
