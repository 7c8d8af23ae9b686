"""Listener settings: response headers, access restrictions, CORS and draining."""

import asyncio
import time
from dataclasses import replace
from email.utils import parsedate_to_datetime
from urllib.parse import urlencode

import pytest
from support.harness.edge import FakeCore, build_listener, edge, message
from support.harness.node import running_node

from strongroom_node.http.settings import CORSSettings
from strongroom_node.sdk import errors as sdk
from strongroom_node.sdk.response import EncodedResponse, Response

STS = "max-age=31536000; includeSubDomains"


async def test_every_response_has_the_standard_headers():
    async with edge() as node:
        client = await node.connect()
        for path in ("/v1/a", "/v1/sys/health", "/", "/nowhere", "/v1/" + "a/" * 500):
            response = await client.get(path)
            assert response["Cache-Control"] == "no-store"
            assert response["Strict-Transport-Security"] == STS
            assert response["Content-Type"] == "application/json"
            assert abs(parsedate_to_datetime(response["Date"]).timestamp() - time.time()) < 60
            assert "X-Vault-Hostname" not in response
        assert "Server" not in response


async def test_status_204_and_304_have_no_content_length():
    async def handle(request):
        return None if request.path == "none" else Response(raw=EncodedResponse(304, b"text", "text/plain"))

    async with edge(FakeCore(handle)) as node:
        client = await node.connect()
        for path, status in (("none", 204), ("same", 304)):
            response = await client.get(f"/v1/{path}")
            assert (response.status, "Content-Length" in response) == (status, False)
        assert (await client.get("/v1/sys/health")).status == 200


async def test_hostname_and_node_id_headers_are_added_to_every_response():
    async with edge(hostname="one.example", raft_node_id="one") as node:
        client = await node.connect()
        for data in (message("GET", "/v1/a"), message("GET", "/v1/sys/health"), b"nonsense\r\n\r\n"):
            response = await client.request(data)
            assert response["X-Vault-Hostname"] == "one.example"
            assert response["X-Vault-Raft-Node-ID"] == "one"


CUSTOM = {
    "default": {"X-A": "all", "X-B": "all", "strict-transport-security": "max-age=1"},
    "2xx": {"X-B": "fine"},
    "404": {
        "x-b": "gone",
        "X-C": "c",
        "Content-Length": "5",
        "Transfer-Encoding": "chunked",
        "X-Bad": "a\r\nX-Evil: 1",
    },
}


async def test_custom_headers_apply_by_status_and_cannot_alter_framing():
    async def handle(request):
        if request.path == "gone":
            raise sdk.NotFound
        return Response(headers={"X-A": "engine"} if request.path == "own" else {}, data={})

    async with edge(FakeCore(handle), custom_headers=CUSTOM) as node:
        client = await node.connect()
        assert (await client.get("/v1/own"))["X-A"] == "all"
        found_response, missing_response = await client.get("/v1/a"), await client.get("/v1/gone")
        assert (found_response["X-A"], found_response["X-B"], found_response["Strict-Transport-Security"]) == (
            "all",
            "fine",
            "max-age=1",
        )
        assert (missing_response["X-A"], missing_response["X-B"], missing_response["X-C"]) == ("all", "gone", "c")
        assert not {"X-Bad", "X-Evil", "Transfer-Encoding"} & {name for name, _ in missing_response.headers}
        assert int(missing_response["Content-Length"]) == len(missing_response.body)
        assert (await client.get("/v1/sys/health"))["X-B"] == "fine"
        assert (await client.request(b"nonsense\r\n\r\n"))["X-B"] == "all"


async def test_new_settings_apply_to_open_connections():
    async with edge() as node:
        client = await node.connect()
        assert (await client.get("/v1/sys/in-flight-req")).data["path"]
        node.listener.apply_settings(
            replace(node.listener.settings, custom_headers=CUSTOM, allows_unauthenticated_in_flight_access=True)
        )
        response = await client.get("/v1/sys/in-flight-req")
        assert (response.json, response["X-B"]) == ({}, "fine")


async def test_required_request_header_is_enforced():
    async with edge(requires_request_header=True) as node:
        client = await node.connect()
        for path in ("/v1/a", "/v1/sys/health", "/v1/sys/seal-status"):
            response = await client.get(path)
            assert (response.status, response.errors) == (412, ["missing 'X-Vault-Request' header"])
            assert (await client.get(path, "X-Vault-Request: false")).status == 412
        assert (await client.get("/v1/a", "X-Vault-Request: true")).status == 200
        assert (await client.get("/v1/sys/health", "x-vault-request: TRUE")).status == 200


@pytest.mark.parametrize(
    ("state", "query", "status"),
    [
        ({}, "", 200),
        ({}, "?activecode=299", 299),
        ({}, "?activecode=299&sealedcode=298", 299),
        ({"initialized": False}, "", 501),
        ({"initialized": False}, "?uninitcode=200", 200),
        ({"sealed": True}, "", 503),
        ({"sealed": True}, "?sealedcode=204", 204),
        ({"standby": True}, "", 429),
        ({"standby": True}, "?standbyok=true", 200),
        ({"standby": True}, "?standbyok", 200),
        ({"standby": True}, "?perfstandbyok=1", 200),
        ({"standby": True}, "?standbyok=false", 429),
        ({"standby": True}, "?standbycode=250", 250),
        ({"standby": True, "audit_failing": True}, "?standbyok", 503),
        ({}, "?standbyok=maybe", 400),
        ({}, "?standbyok&standbyok", 400),
        ({}, "?activecode=x", 400),
        ({}, "?activecode=99", 400),
        ({}, "?activecode=1000", 400),
        ({}, "?activecode=600", 400),
        ({}, "?activecode=%D9%A2%D9%A0%D9%A0", 400),
        ({}, "?activecode=200&activecode=201", 400),
        ({}, "?activecode=2000000000000000000000", 400),
    ],
)
async def test_health_status_code_follows_the_state_and_the_query(state, query, status):
    async with edge() as node:
        node.core.state |= state
        first, second, third = [await node.connect() for _ in range(3)]  # an unhealthy node closes them
        assert (await first.get("/v1/sys/health" + query)).status == status
        assert (await second.request(message("HEAD", "/v1/sys/health" + query), is_head=True)).status == status
        assert (await third.request(message("POST", "/v1/sys/health", body=b"{}"))).status == 405


async def test_leader_endpoint_is_unavailable_while_sealed():
    async with edge() as node:
        client = await node.connect()
        assert (await client.get("/v1/sys/leader")).json["ha_enabled"] is False
        node.core.seal_manager.is_sealed = True
        assert (await client.get("/v1/sys/leader")).errors == ["Vault is sealed"]
        assert await client.is_alive()


async def test_metrics_only_listener_serves_no_other_path():
    async with edge(metrics_only=True, metrics_unauthenticated=True, metrics_path="/metrics") as node:
        client = await node.connect()
        assert (await client.get("/metrics?format=prometheus")).body == b"metrics prometheus"
        for path in ("/v1/sys/metrics", "/v1/sys/health", "/v1/a", "/", "/v1/sys/seal-status"):
            assert (await client.get(path)).status == 404
    async with edge(metrics_only=True) as node:  # the pipeline then requires a token
        client = await node.connect()
        assert (await client.get("/v1/sys/metrics")).data["path"] == "sys/metrics"
        assert (await client.get("/v1/sys/init")).status == 404


async def test_listener_disables_metrics_or_serves_them_with_or_without_authentication():
    async with edge(metrics_disallowed=True, metrics_unauthenticated=True) as node:
        assert (await (await node.connect()).get("/v1/sys/metrics")).status == 404
    async with edge(metrics_unauthenticated=True) as node:
        client = await node.connect()
        assert (await client.get("/v1/sys/metrics")).body == b"metrics "
        assert (await client.request(message("POST", "/v1/sys/metrics", body=b"{}"))).status == 405
    async with edge() as node:
        await (await node.connect()).get("/v1/sys/metrics")
        assert node.core.requests


async def test_disabled_rekey_and_generate_root_return_405():
    async with running_node() as real, edge(real.core, rekey_disabled=True, generate_root_disabled=True) as node:
        client = await node.connect()
        for path in (
            "rekey/init",
            "generate-root/attempt",
            "replication/dr/secondary/generate-operation-token/attempt",
        ):
            response = await client.get(f"/v1/sys/{path}")
            assert (response.status, response.errors) == (405, ["1 error occurred:\n\t* unsupported operation\n\n"])
        assert (await client.request(message("PUT", "/v1/sys/unseal", body=b"["))).status == 400
        assert (await client.request(message("PUT", "/v1/sys/unseal", body=b'{"key":"\xff"}'))).status == 400
        assert (await client.request(message("HEAD", "/v1/sys/seal-status"), is_head=True)).status == 200
        assert (await client.get("/v1/sys/seal-status")).json["sealed"] is False


@pytest.mark.parametrize("is_disabled", [False, True])
async def test_key_shares_in_the_query_string_are_not_accepted(is_disabled):
    """URLs are logged. Also, a trailing slash must not bypass a listener that disables root generation."""
    async with running_node() as real, edge(real.core, generate_root_disabled=is_disabled) as node:
        real.core.seal_manager.access.configure(["generate-root"])
        client = await node.connect()
        nonce = (await real.request("update", "sys/generate-root/attempt")).data["nonce"]
        query = urlencode({"key": real.share, "nonce": nonce})
        for verb, path in (("GET", "update"), ("LIST", "update"), ("LIST", "update/")):
            response = await client.request(message(verb, f"/v1/sys/generate-root/{path}?{query}"))
            assert response.status in {400, 405}
        assert (await real.request("read", "sys/generate-root/attempt")).data["nonce"] == nonce


# --- CORS ------------------------------------------------------------------------------------------------

ORIGIN = "Origin: https://page.example"
PREFLIGHT = (ORIGIN, "Access-Control-Request-Method: PUT")
CORS = {
    "enabled": True,
    "allowed_origins": ["https://PAGE.example"],
    "allowed_headers": ["X-A"],
    "allow_credentials": True,
}


@pytest.mark.parametrize("is_listener_setting", [True, False])
async def test_cors_allows_configured_origins_and_rejects_others(is_listener_setting):
    cors = CORSSettings(("https://page.example",), ("X-A",), allow_credentials=True)
    async with edge(cors=cors if is_listener_setting else None, custom_headers=CUSTOM) as node:
        if not is_listener_setting:
            node.core.settings.maps["cors"] = CORS
        client = await node.connect()
        assert "Vary" not in await client.get("/v1/a")
        for path in ("/v1/sys/health", "/v1/a"):
            response = await client.get(path, ORIGIN)
            assert response["Access-Control-Allow-Origin"] == "https://page.example"
        assert (response["Vary"], response["Access-Control-Allow-Credentials"], response["X-A"]) == (
            "Origin",
            "true",
            "all",
        )
        response = await client.request(message("OPTIONS", "/v1/a", *PREFLIGHT))
        assert (response.status, response["Access-Control-Max-Age"], response.body) == (200, "300", b"")
        assert "PUT" in response["Access-Control-Allow-Methods"]
        assert "X-A" in response["Access-Control-Allow-Headers"]
        assert response["X-B"] == "fine"
        assert (await client.request(message("OPTIONS", "/v1/a", ORIGIN))).status == 405
        assert (
            await client.request(message("OPTIONS", "/v1/a", ORIGIN, "Access-Control-Request-Method: EAT"))
        ).status == 405
        before = len(node.core.requests)
        for origin in ("https://evil.example", "null", "https://page.example.evil", ""):
            response = await client.get("/v1/a", f"Origin: {origin}")
            assert (response.status, response.errors) == (403, ["origin not allowed"])
            assert "Access-Control-Allow-Origin" not in response
        assert len(node.core.requests) == before


async def test_cors_is_off_by_default_and_a_wildcard_never_allows_credentials():
    async with edge() as node:
        client = await node.connect()
        assert "Access-Control-Allow-Origin" not in await client.get("/v1/a", ORIGIN)
        assert (await client.request(message("OPTIONS", "/v1/a", *PREFLIGHT))).status == 405
        node.core.settings.maps["cors"] = {**CORS, "allowed_origins": ["*"], "allow_credentials": False}
        response = await client.get("/v1/a", "Origin: https://any.example")
        assert response["Access-Control-Allow-Origin"] == "https://any.example"
        assert "Access-Control-Allow-Credentials" not in response
        node.core.settings.maps["cors"] = {**CORS, "allowed_origins": ["*"]}  # an earlier version could store this
        response = await client.get("/v1/a", "Origin: https://any.example")
        assert response["Access-Control-Allow-Origin"] == "https://any.example"
        assert "Access-Control-Allow-Credentials" not in response
        node.core.barrier.is_sealed = True
        assert "Access-Control-Allow-Origin" not in await client.get("/v1/a", ORIGIN)


# --- drain -----------------------------------------------------------------------------------------------


def create_blocking_core():
    async def handle(_request):
        core.started.set()
        await core.may_finish.wait()
        return Response(data={})

    core = FakeCore(handle)
    core.started, core.may_finish = asyncio.Event(), asyncio.Event()
    return core


async def test_drain_closes_idle_connections_and_finishes_running_requests():
    async with edge(create_blocking_core()) as node:
        idle, busy, partial = [await node.connect() for _ in range(3)]
        assert (await idle.get("/v1/sys/health")).status == 200
        partial.send(b"GET /v1/a HT")
        busy.send(message("GET", "/v1/a") + message("GET", "/v1/b"))
        await node.core.started.wait()
        port = node.listener.port
        drain_task = asyncio.ensure_future(node.listener.drain(60))
        assert await idle.is_closed()
        assert await partial.is_closed()
        assert not drain_task.done()
        with pytest.raises(OSError, match=r".*"):
            await asyncio.open_connection("127.0.0.1", port)
        node.core.may_finish.set()
        response = await busy.reply()
        assert (response.status, response["Connection"]) == (200, "close")
        assert await busy.is_closed()
        await asyncio.wait_for(drain_task, 30)
        assert len(node.core.requests) == 1


async def test_drain_cancels_requests_after_its_grace_period():
    async with edge(create_blocking_core()) as node:
        busy, disconnected = await node.connect(), await node.connect()
        for client in (busy, disconnected):
            client.send(message("GET", "/v1/a"))
        await node.until(lambda: len(node.core.requests) == 2)
        disconnected.writer.transport.abort()
        await asyncio.wait_for(node.listener.drain(0), 30)
        assert (await busy.reply()).status == 503
        assert await busy.is_closed()
        assert not node.listener.connections


async def test_drain_of_an_idle_listener_returns_immediately():
    async with edge() as node:
        await asyncio.wait_for(node.listener.drain(60), 30)
    assert node.listener.context.is_draining


async def test_address_in_use_is_reported_with_the_port():
    async with edge() as node:
        with pytest.raises(OSError, match=str(node.listener.port)):
            await build_listener(port=node.listener.port).start()
