"""The public port for HTTP-01 challenges serves nothing else, and stays available."""

import asyncio
from contextlib import ExitStack, closing

import pytest
from support.fakes.public_ca.listeners import CHALLENGE_PATH, NAME, fetch_challenge, send_raw
from support.servers.server import free_port

from strongroom_node.sdk.acme.keys import AccountKey, generate_key
from strongroom_node.server.acme import responder as responder_module
from strongroom_node.server.acme.responder import HEAD_BYTES_MAX, ChallengeResponder

KEY = AccountKey(generate_key("ec-256"))


@pytest.fixture
async def port():
    responder = ChallengeResponder("127.0.0.1", port := free_port())
    await responder.open("owner", [NAME], KEY)
    yield port
    responder.release("owner")
    await asyncio.sleep(0)


@pytest.mark.parametrize("host", [NAME, f"{NAME}:80", f"{NAME.upper()}."])
async def test_token_for_a_listed_name_gets_its_key_authorization(port, host):
    assert await fetch_challenge(port, host, "a-Z_9") == KEY.build_key_authorization("a-Z_9")


@pytest.mark.guarantee(label="G71")
@pytest.mark.parametrize(
    ("request_line", "headers"),
    [
        *(
            (f"GET {path} HTTP/1.1", f"Host: {NAME}")
            for path in ("/", "/v1/sys/health", f"/x{CHALLENGE_PATH}t", "/Xwell-known/acme-challenge/t")
        ),
        *(
            (f"GET {CHALLENGE_PATH}{token} HTTP/1.1", f"Host: {NAME}")
            for token in ("", "a/b", "..", "<b>", "a%41", "a?b", "a=", "é", "a\n", "a" * 257)
        ),
        *(
            (f"GET {CHALLENGE_PATH}t HTTP/1.1", headers)
            for headers in (
                *(f"Host: {host}" for host in ("", f"x{NAME}", f"a.{NAME}", f"{NAME}.x", f"{NAME}:x", "127.0.0.1")),
                f"X-Host: {NAME}",
                f"Host: {NAME}\r\nHost: other",
            )
        ),
        (f"POST {CHALLENGE_PATH}t HTTP/1.1", f"Host: {NAME}"),
    ],
)
async def test_any_other_request_gets_404_without_a_body_or_a_redirect(port, request_line, headers):
    response = await send_raw(port, f"{request_line}\r\n{headers}\r\n\r\n")
    assert response.startswith(b"HTTP/1.1 404 ")
    assert response.endswith(b"\r\n\r\n")
    assert b"location" not in response.lower()


async def test_oversized_head_gets_404(port):
    head = f"GET {CHALLENGE_PATH}t HTTP/1.1\r\nHost: {NAME}\r\nX: ".ljust(HEAD_BYTES_MAX, "x")
    async with asyncio.timeout(responder_module.CONNECTION_TIMEOUT_SECONDS / 2):
        assert (await send_raw(port, head)).startswith(b"HTTP/1.1 404 ")


async def test_head_may_arrive_in_parts(port):
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with closing(writer):
        writer.write(f"GET {CHALLENGE_PATH}t HTTP/1.1\r\nHost: {NAME}\r\n".encode())
        assert await fetch_challenge(port)
        writer.write(b"\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 200 ")


async def test_idle_connections_are_limited_and_do_not_keep_the_ca_out(port, monkeypatch):
    monkeypatch.setattr(responder_module, "CONNECTIONS_MAX", 2)
    monkeypatch.setattr(responder_module, "CONNECTION_TIMEOUT_SECONDS", 3600)
    with ExitStack() as stack:
        streams = [await asyncio.open_connection("127.0.0.1", port) for _ in range(2)]
        for _, writer in streams:
            stack.enter_context(closing(writer))
        assert await fetch_challenge(port)
        async with asyncio.timeout(10):
            assert await streams[0][0].read() == b""
        assert not streams[1][0].at_eof()


async def test_idle_connection_times_out(port, monkeypatch):
    monkeypatch.setattr(responder_module, "CONNECTION_TIMEOUT_SECONDS", 0.01)
    async with asyncio.timeout(10):
        assert await send_raw(port, "") == b""


async def test_port_closes_after_its_last_owner():
    responder = ChallengeResponder("127.0.0.1", port := free_port())
    for name in ("a.test", "b.test"):
        await responder.open(name, [name], KEY)
    responder.release("a.test")
    assert await fetch_challenge(port, "a.test") == ""
    assert await fetch_challenge(port, "b.test")
    responder.release("b.test")
    assert await fetch_challenge(port, "b.test") is None
