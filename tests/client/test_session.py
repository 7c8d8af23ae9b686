"""Retries, redirects and failover: a write is repeated only if it certainly had no effect."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.fakes.scripted_http import DISCONNECT, ScriptedServer, fail, hang, respond
from support.harness.clocks import InstantClock
from support.servers.server import free_port

from strongroom_client import Client, NotFound, OutcomeUnknown, RequestRejected, token
from strongroom_client.common.backoff import LOGIN_BACKOFF, REQUEST_BACKOFF
from strongroom_client.errors import ContentInvalid, SettingsInvalid

TRUNCATED = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 9\r\n\r\n{"
NO_EFFECT = {
    "stale": fail(412),
    "limited": fail(429),
    "sealed": fail(503, "Vault is sealed"),
    "no leader": fail(503, "no active node", X_Strongroom_Outcome="rejected"),
}
UNKNOWN = {
    "disconnect": DISCONNECT,
    "truncated": TRUNCATED,
    "garbage": b"SSH-2.0\r\n\r\n",
    "internal": fail(500),
    "balancer": respond(502, b"<html>"),
    "unavailable": fail(503),
    "sealed half-way": fail(503, "Vault is sealed", X_Strongroom_Outcome="unknown"),
}


@pytest.fixture
async def client(scripted):
    async with Client(scripted.address, clock=InstantClock()) as client:
        yield client


@pytest.mark.parametrize("failure", NO_EFFECT.values(), ids=NO_EFFECT)
async def test_write_that_did_not_take_effect_is_retried(scripted, client, failure):
    scripted.script("a", failure, respond())
    await client.request("PUT", "a", {"x": 1})
    assert [request.json for request in scripted.requests] == [{"x": 1}] * 2


@pytest.mark.parametrize("failure", UNKNOWN.values(), ids=UNKNOWN)
async def test_write_with_an_unknown_outcome_is_not_retried_but_a_read_is(scripted, client, failure):
    scripted.script("a", failure, failure, respond())
    with pytest.raises(OutcomeUnknown):
        await client.request("PUT", "a", {"x": 1})
    assert len(scripted.requests) == 1
    assert (await client.request("GET", "a")).status == 200


async def test_a_write_that_times_out_has_an_unknown_outcome(scripted):
    scripted.script("a", hang)
    async with Client(scripted.address, timeout_seconds=0.2, clock=InstantClock()) as client:
        with pytest.raises(OutcomeUnknown, match="deadline exceeded"):
            await client.request("PUT", "a")


@pytest.mark.parametrize(("status", "kind"), [(400, RequestRejected), (403, RequestRejected), (404, NotFound)])
async def test_client_error_status_is_not_retried_and_raises_with_the_servers_messages(scripted, client, status, kind):
    scripted.script("a", fail(status, "first\n\tline", "second"))
    with pytest.raises(kind) as failure:
        await client.request("GET", "a")
    assert str(failure.value) == f"GET a: status {status}: first line; second"
    assert (failure.value.status, failure.value.is_transient, len(scripted.requests)) == (status, False, 1)


async def test_the_error_page_of_a_proxy_is_omitted_from_the_error(scripted, client):
    scripted.script("a", lambda request: respond(400, b"<html>" + request.body))
    with pytest.raises(RequestRejected) as failure:
        await client.request("PUT", "a", {"password": "MARKED"})
    assert "MARKED" not in repr((failure.value, failure.value.errors))


async def test_delays_follow_the_backoff_and_retry_after(scripted, client):
    scripted.script("a", fail(503), fail(429, Retry_After="7"), fail(412), fail(503))
    with pytest.raises(RequestRejected) as failure:
        await client.request("GET", "a")
    assert failure.value.is_transient
    assert client.clock.sleeps == [0.25, 7, 0.05, 1, 2, 4, 8]


async def test_stale_standby_is_retried_for_two_seconds_even_if_retries_are_disabled(scripted, client):
    scripted.script("a", fail(412))
    with pytest.raises(RequestRejected):
        await client.request("GET", "a", retries=0)
    assert client.clock.sleeps == [0.05] * 40


async def test_a_write_fails_over_from_unreachable_and_sealed_nodes(scripted):
    scripted.script("a", respond())
    async with ScriptedServer() as sealed:
        sealed.script("a", NO_EFFECT["sealed"])
        addresses = [f"http://127.0.0.1:{free_port()}", sealed.address, scripted.address]
        async with Client(addresses, clock=InstantClock()) as client:
            await client.request("PUT", "a")
            await client.request("PUT", "a")
    assert (len(sealed.requests), len(scripted.requests)) == (1, 2)


async def test_one_redirect_is_followed_with_the_token_but_without_basic_auth(scripted):
    async with ScriptedServer() as active:
        scripted.script("a", respond(307, Location=f"{active.address}/v1/a"))
        active.script("a", respond(), respond(307, Location=f"{active.address}/v1/a"))
        async with Client(scripted.address.replace("//", "//ann:pw@"), namespace="team") as client:
            await client.request("PUT", "a", {"x": 1}, token="t")
            with pytest.raises(RequestRejected, match=r"the redirect to .* was not followed"):
                await client.request("PUT", "a")
    assert scripted.requests[0].get_header("Authorization") == "Basic YW5uOnB3"
    headers = [active.requests[0].get_header(name) for name in ("X-Vault-Token", "X-Vault-Namespace", "Authorization")]
    assert (headers, active.requests[0].json) == (["t", "team/", None], {"x": 1})


async def test_forward_passes_headers_and_bodies_through_unchanged(scripted, client):
    scripted.script("a%2Fb", b"HTTP/1.1 500 X\r\nX-Two: 1\r\nX-Two: 2\r\nContent-Length: 2\r\n\r\n\xff\x00")
    headers = [("x-One", "é"), ("x-One", "b"), ("Host", "other"), ("Transfer-Encoding", "chunked")]
    response = await client.forward("LIST", "/v1/a%2Fb?z=1&a=%20", headers, b"\x00\xff")
    assert (response.status, response.body) == (500, b"\xff\x00")
    assert response.header_pairs[:2] == (("X-Two", "1"), ("X-Two", "2"))
    (request,) = scripted.requests
    assert (request.method, request.target, request.body) == ("LIST", "/v1/a%2Fb?z=1&a=%20", b"\x00\xff")
    assert request.headers == [("Host", f"127.0.0.1:{scripted.port}"), *headers[:2], ("Content-Length", "2")]


async def test_input_that_would_inject_into_the_request_is_rejected_before_sending(scripted, client):
    with pytest.raises(ContentInvalid, match="must start with a slash"):
        await client.forward("GET", "@127.0.0.1/", [])
    with pytest.raises(ContentInvalid) as failure:
        await client.request("GET", "a", headers={"X-A": "MARKED\r\nX-B: 1"})
    assert "MARKED" not in str(failure.value)
    with pytest.raises(SettingsInvalid):
        await client.request("GET", "a", token="a\nb")
    for value in (b"MARKED", float("nan"), {"a"}):
        with pytest.raises(ContentInvalid, match="Nothing was sent") as failure:
            await client.request("PUT", "a", {"x": value})
        assert "MARKED" not in str(failure.value)
    assert not scripted.requests


async def test_connections_are_limited_and_reused(scripted, client):
    scripted.script("a", respond())
    await asyncio.gather(*(client.request("GET", "a") for _ in range(50)))
    assert (len(scripted.requests), scripted.accepted) == (50, 10)


async def test_omitted_settings_come_from_the_environment(scripted, monkeypatch):
    for name, value in (("ADDR", scripted.address), ("TOKEN", "t\r"), ("NAMESPACE", "team"), ("MAX_RETRIES", "0")):
        monkeypatch.setenv(f"VAULT_{name}", value)
    scripted.script("auth/token/lookup-self", respond(body={"data": {"ttl": 0}}))
    scripted.script("a", fail(503))
    async with Client() as client:
        with pytest.raises(RequestRejected):
            await client.request("GET", "a")
    (request,) = scripted.sent_to("a")
    assert (request.get_header("X-Vault-Token"), request.get_header("X-Vault-Namespace")) == ("t", "team/")


def test_explicit_ca_cert_overrides_vault_skip_verify(monkeypatch):
    monkeypatch.setenv("VAULT_SKIP_VERIFY", "true")
    address = f"http://127.0.0.1:{free_port()}"
    assert Client(address).settings.skip_verify
    assert not Client(address, ca_cert="ca.pem").settings.skip_verify


async def test_a_request_on_an_unopened_client_raises(scripted):
    with pytest.raises(RuntimeError, match="async with"):
        await Client(scripted.address, login=token("t")).read("secret/a")


@given(st.integers(1, 10_000), st.floats(0, 1, exclude_max=True))
def test_backoff_doubles_up_to_its_cap_and_jitter_only_shortens_it(failures, random):
    for backoff, first, cap, least in ((REQUEST_BACKOFF, 0.25, 30, 0.5), (LOGIN_BACKOFF, 1, 300, 0.75)):
        full = min(first * 2 ** min(failures - 1, 20), cap)
        assert least * full <= backoff.compute_delay(failures, random) <= full
