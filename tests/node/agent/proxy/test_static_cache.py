"""`cache_static_secrets`: an entry is served only to the token that read it, and only under an open watch."""

import pytest
from support.harness.clocks import ManualClock
from support.servers.proxies import AUTO_TOKEN, is_hit, running_proxy

from strongroom_node.agent.proxy import static_cache

pytestmark = pytest.mark.integration

STATIC = "cache { cache_static_secrets = true }"


@pytest.fixture
def path(app):
    app.put("a", "MARKED")
    return f"secret/data/{app.name}/a"


def create_token(app, **fields):
    return app.root.call("PUT", "auth/token/create", {"policies": [app.name], **fields}).json()["auth"]["client_token"]


def get_value(response):
    return response.data()["data"]["value"]


async def test_cached_secret_is_replaced_when_it_changes_on_the_server(app, path):
    async with running_proxy(app, STATIC, AUTO_TOKEN) as proxy:
        assert get_value(await proxy.get_until(path, is_hit)) == "MARKED"
        app.put("a", "new")
        await proxy.get_until(path, lambda response: get_value(response) == "new")
        assert get_value(await proxy.get_until(path, is_hit)) == "new"
        app.delete("a")
        await proxy.get_until(path, lambda response: response.status == 404)


async def test_a_request_with_mfa_credentials_is_never_served_from_the_cache(app, path):
    async with running_proxy(app, STATIC, AUTO_TOKEN) as proxy:
        await proxy.get_until(path, is_hit)
        for _ in range(3):
            assert not is_hit(await proxy.get(path, X_Vault_MFA="phone:123456"))


async def test_new_control_group_evicts_the_entry_and_an_approved_read_is_not_cached(app, path):
    async with running_proxy(app, STATIC, AUTO_TOKEN) as proxy:
        await proxy.get_until(path, is_hit)
        approver = app.require_approval()
        response = await proxy.get_until(path, lambda response: response.get_header("X-Strongroom-Approval"))
        pending = response.json()["wrap_info"]
        approver.call("PUT", "sys/control-group/authorize", {"accessor": pending["accessor"]})
        assert get_value(await proxy.call("PUT", "sys/wrapping/unwrap", {"token": pending["token"]})) == "MARKED"
        assert (await proxy.call("PUT", "sys/wrapping/unwrap", {"token": pending["token"]})).status == 400
        assert (await proxy.get(path)).json()["wrap_info"]["accessor"] != pending["accessor"]


async def test_a_client_reads_its_own_writes(app, path):
    async with running_proxy(app, STATIC, AUTO_TOKEN) as proxy:
        for value in range(5):
            await proxy.get_until(path, is_hit)
            await proxy.call("PUT", path, {"data": {"value": value}})
            assert get_value(await proxy.get(path)) == value
        await proxy.get_until(path, is_hit)
        await proxy.call("DELETE", f"sys/policies/acl/{app.name}", token=app.root_token)
        assert (await proxy.get(path)).status == 403


async def test_cached_secret_is_never_served_to_another_token(app, path):
    reader, other, stranger = create_token(app), create_token(app), create_token(app, policies=["default"])
    async with running_proxy(app, STATIC) as proxy:
        await proxy.get_until(path, is_hit, reader)
        for token in ("", "invalid", stranger):
            assert (await proxy.get(path, token)).status == 403
        assert (await proxy.get(path, stranger, Authorization=f"Bearer {reader}")).status == 403
        assert not is_hit(await proxy.get(path, other))
        assert not is_hit(await proxy.get(path, reader, X_Forwarded_For="192.0.2.1"))
        assert (await proxy.get(path, reader, X_Vault_Wrap_TTL="60")).json()["wrap_info"]


@pytest.mark.parametrize("change", ["policy", "revocation"])
async def test_entry_is_invalidated_when_the_token_loses_access_at_the_server(app, path, change):
    token = create_token(app)
    async with running_proxy(app, STATIC) as proxy:
        await proxy.get_until(path, is_hit, token)
        if change == "policy":
            app.set_policy('["list"]')
        else:
            app.write("auth/token/revoke", token=token)
        await proxy.get_until(path, lambda response: response.status == 403, token)
        assert (await proxy.get(path, token)).status == 403


async def test_cached_secret_is_not_served_while_the_server_is_unreachable(app, path, relay):
    connection = {"address": f"http://{relay.address}", "vault": "retry { num_retries = -1 }"}
    async with running_proxy(app, STATIC, AUTO_TOKEN, **connection) as proxy:
        await proxy.get_until(path, is_hit)
        await relay.close()
        await proxy.get_until(path, lambda response: response.status == 500)
        app.put("a", "new")
        await relay.open()
        assert get_value(await proxy.get_until(path, lambda response: response.status == 200)) == "new"
        assert get_value(await proxy.get_until(path, is_hit)) == "new"


async def test_response_is_not_cached_if_a_watch_cannot_detect_when_it_becomes_stale(app, path):
    expiring = f"secret/data/{app.name}/b"
    app.write(f"secret/metadata/{app.name}/b", delete_version_after="1h")
    app.put("b", "1")
    token, batch = create_token(app), create_token(app, type="batch")
    requests = (expiring, token), (path, batch), (f"{path}?version=1", token), ("auth/token/lookup-self", token)
    async with running_proxy(app, STATIC) as proxy:
        for request in requests:
            assert (await proxy.get(*request)).status == 200
        await proxy.get_until(path, is_hit, token)
        assert [is_hit(await proxy.get(*request)) for request in requests * 2] == [False] * 8


async def test_entries_are_limited_in_age_and_number(app, path, monkeypatch):
    monkeypatch.setattr(static_cache, "ENTRIES_MAX", 1)
    app.put("b", "1")
    clock = ManualClock()
    async with running_proxy(app, STATIC, AUTO_TOKEN, clock=clock) as proxy:
        await proxy.get_until(path, is_hit)
        clock.advance(300)
        assert not is_hit(await proxy.get(path))
        await proxy.get_until(f"secret/data/{app.name}/b", is_hit)
        assert not is_hit(await proxy.get(path))
        await proxy.get_until(path, is_hit)
        await proxy.call("POST", "/agent/v1/cache-clear", {"type": "request_path", "value": "/v1/secret"})
        assert not is_hit(await proxy.get(path))
