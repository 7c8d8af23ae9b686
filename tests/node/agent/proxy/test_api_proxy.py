"""Forwarding, and the auto-auth token."""

import base64

import pytest
from support.fakes.scripted_http import DISCONNECT, fail, respond
from support.harness.clocks import ManualClock
from support.servers.proxies import AUTO_TOKEN, running_proxy

pytestmark = pytest.mark.integration

FORCE = 'api_proxy { use_auto_auth_token = "force" }'
NO_RETRIES = "retry { num_retries = -1 }"


async def test_headers_and_bodies_are_forwarded_unchanged(app, upstream):
    upstream.script("a%20b", b"HTTP/1.1 201 X\r\nX-A: 1\r\nX-A: 2\r\nContent-Length: 3\r\n\r\n\xff\x00\n")
    async with running_proxy(app, address=upstream.address) as proxy:
        response = await proxy.call("PATCH", "a%20b?c=%2F", {"n": 1.0}, "own", X_Custom="\xe9t\xe9")
    (request,) = upstream.sent_to("a%20b")
    assert (request.method, request.target, request.body) == ("PATCH", "/v1/a%20b?c=%2F", b'{"n": 1.0}')
    assert (request.get_header("X-Vault-Token"), request.get_header("X-Custom")) == ("own", "\xe9t\xe9")
    assert (response.status, response.body) == (201, b"\xff\x00\n")
    assert [value for name, value in response.header_pairs if name == "X-A"] == ["1", "2"]


@pytest.mark.parametrize(
    ("block", "without", "with_own"), [("", None, "root"), (AUTO_TOKEN, "app", "root"), (FORCE, "app", "app")]
)
async def test_use_auto_auth_token_selects_the_token_of_a_request(app, block, without, with_own):
    async def identify(**headers):
        response = await proxy.get("auth/token/lookup-self", **headers)
        return None if response.status == 403 else "root" if "root" in response.data()["policies"] else "app"

    async with running_proxy(app, block) as proxy:
        assert await identify() == without
        assert await identify(X_Vault_Token=app.root_token) == with_own
        assert await identify(Authorization=f"Bearer {app.root_token}") == with_own


async def test_forced_auto_auth_token_replaces_a_bearer_token(app, upstream):
    upstream.script(f"auth/{app.name}/login", respond(200, {"auth": {"client_token": "auto"}}))
    upstream.script("a", respond())
    async with running_proxy(app, FORCE, address=upstream.address) as proxy:
        await proxy.get("a", Authorization="Bearer own")
    (request,) = upstream.sent_to("a")
    assert request.get_header("X-Vault-Token") == "auto"
    assert not request.get_header("Authorization")


@pytest.mark.guarantee(label="G49")
async def test_the_auto_auth_token_appears_in_no_response(app):
    async with running_proxy(app, AUTO_TOKEN, "cache {}") as proxy:
        await proxy.running.wait_for(lambda: app.read("token"))
        token = app.read("token")
        accessor = app.write("auth/token/lookup", token=token)["accessor"]
        app.put("a", f"copy of {token}")
        responses = [
            await proxy.get("auth/token/lookup-self", Accept_Encoding="gzip"),
            await proxy.get("auth/token/%6cookup-self"),
            await proxy.call("PUT", "auth/token/renew-self"),
            await proxy.call("PUT", "auth/token/lookup", {"token": token}, app.root_token),
            await proxy.get(f"secret/data/{app.name}/a"),
        ]
        assert [response.status for response in responses] == [200] * 5
        assert not [each for each in responses if token.encode() in each.body or accessor.encode() in each.body]
        assert (await proxy.get("auth/token/lookup-self", X_Vault_Wrap_TTL="60")).status == 400
        split = await proxy.get("lookup-self", X_Vault_Namespace="auth/token/", X_Vault_Wrap_TTL="60")
        assert b"cannot be wrapped" in split.body
        assert (await proxy.get("auth/token/lookup-self", app.root_token)).data()["id"] == app.root_token


async def test_request_succeeds_with_a_new_login_after_the_auto_auth_token_is_revoked(app):
    app.put("a", "MARKED")
    async with running_proxy(app, AUTO_TOKEN) as proxy:
        await proxy.running.wait_for(lambda: app.read("token"))
        app.write("auth/token/revoke", token=app.read("token"))
        assert (await proxy.get(f"secret/data/{app.name}/a")).status == 200
        assert (await proxy.get("sys/mounts")).status == 403
        assert proxy.running.metric("auth.success") == 2


async def test_requests_are_forwarded_without_a_token_while_auto_auth_fails(app):
    (app.directory / "secret-id").write_text("wrong")
    async with running_proxy(app, FORCE) as proxy:
        assert (await proxy.get("sys/health")).status == 200
        assert (await proxy.get("sys/mounts", app.root_token)).status == 403


async def test_a_read_is_retried_and_a_sent_write_is_not(app, upstream, log):
    upstream.script("read", DISCONNECT, respond())
    upstream.script("write/MARKED", DISCONNECT, respond())
    async with running_proxy(app, address=upstream.address) as proxy:
        assert (await proxy.get("read")).status == 200
        response = await proxy.call("PUT", "write/MARKED", {})
    assert (response.status, response.get_header("X-Strongroom-Outcome")) == (500, "unknown")
    assert len(upstream.sent_to("write/MARKED")) == 1
    assert "cannot forward a request" in log.getvalue()


async def test_write_to_an_unreachable_server_returns_500_with_the_outcome_header_set_to_rejected(app, upstream):
    await upstream.close()
    async with running_proxy(app, address=upstream.address, vault=NO_RETRIES, clock=ManualClock()) as proxy:
        response = await proxy.call("PUT", "write", {})
        assert (response.status, response.get_header("X-Strongroom-Outcome")) == (500, "rejected")
        assert proxy.running.metric("proxy.error") == 1


async def test_requests_carry_the_latest_index_and_the_configured_namespace(app, upstream):
    newer, older = (base64.b64encode(b"v1:cluster:%d:0:00" % index).decode() for index in (10, 9))
    upstream.script("write", respond(X_Vault_Index=newer), respond(X_Vault_Index=older))
    upstream.script("read", fail(412), respond())
    block = 'api_proxy {\n enforce_consistency = "always"\n when_inconsistent = "retry"\n prepend_configured_namespace = true\n}'
    async with running_proxy(app, block, address=upstream.address, vault='namespace = "org"') as proxy:
        await proxy.call("PUT", "write")
        await proxy.call("PUT", "write")
        assert (await proxy.get("read", X_Vault_Namespace="team")).status == 200
    sent = [
        (each.get_header("X-Vault-Index"), each.get_header("X-Vault-Namespace")) for each in upstream.sent_to("read")
    ]
    assert sent == [(newer, "org/team")] * 2


async def test_index_header_of_the_client_is_kept_and_an_inconsistent_read_is_forwarded_to_the_active_node(
    app, upstream
):
    latest, own = (base64.b64encode(b"v1:cluster:%d:0:00" % index).decode() for index in (10, 11))
    upstream.script("write", respond(X_Vault_Index=latest))
    upstream.script("read", fail(412), respond())
    block = 'api_proxy {\n enforce_consistency = "always"\n when_inconsistent = "forward"\n}'
    async with running_proxy(app, block, address=upstream.address) as proxy:
        await proxy.call("PUT", "write")
        assert (await proxy.get("read", X_Vault_Index=own)).status == 412
    (request,) = upstream.sent_to("read")
    assert request.get_header("X-Vault-Index") == own
    assert request.get_header("X-Vault-Inconsistent") == "forward-active-node"


async def test_inline_authentication_gets_no_auto_auth_token_and_is_not_cached(app, upstream):
    upstream.script(f"auth/{app.name}/login", respond(200, {"auth": {"client_token": "auto"}}))
    upstream.script("a", *[respond(200, {"auth": {"client_token": "t", "renewable": True, "lease_duration": 600}})] * 2)
    async with running_proxy(app, AUTO_TOKEN, "cache {}", address=upstream.address) as proxy:
        for _ in range(2):
            assert (await proxy.get("a", X_Vault_Inline_Auth_Path="auth/cert/login")).status == 200
    assert [request.get_header("X-Vault-Token") or "" for request in upstream.sent_to("a")] == ["", ""]
