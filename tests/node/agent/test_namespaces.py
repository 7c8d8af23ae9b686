"""The agent, the proxy and the Python client in namespaces."""

import asyncio
import secrets

import pytest
from support.harness.clients.agents import Application, add_leased_secret, running_agent
from support.harness.polling import wait_until
from support.servers.proxies import is_hit, running_proxy

from strongroom_client.session import Session
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient

WATCH_TIMEOUT_SECONDS = 50  # less than the interval at which an unwatched secret is polled

pytestmark = pytest.mark.integration


@pytest.fixture
def create_tenant(dev_server, tmp_path):
    """Return a function that creates a namespace with an application in it."""

    def create() -> tuple[str, Application]:
        name, root = f"team{secrets.token_hex(4)}", SyncClient(Settings(dev_server.address), dev_server.token)
        root.call("PUT", f"sys/namespaces/{name}", {})
        root.call("PUT", f"{name}/sys/mounts/secret", {"type": "kv-v2"})
        return name, Application(dev_server.address, dev_server.token, tmp_path / name, namespace=name)

    return create


@pytest.mark.parametrize("block", ["vault", "method"])
async def test_agent_logs_in_renders_and_watches_in_the_configured_namespace(create_tenant, block):
    name, app = create_tenant()
    app.put("a", "first")
    setting = {block: f'namespace = "{name}"'}
    templates = app.template("value", app.value_of("a")), app.template("lease", add_leased_secret(app))
    auth = app.auto_auth(app.sink(), method=setting.get("method", ""))
    async with running_agent(app.configure(auth, *templates, vault=setting.get("vault", ""))):
        await wait_until(lambda: app.read("value") == "first" and app.read("lease"), WATCH_TIMEOUT_SECONDS)
        app.put("a", "second")
        await wait_until(lambda: app.read("value") == "second", WATCH_TIMEOUT_SECONDS)
        lease_id = app.read("lease")
        app.write("sys/leases/revoke", lease_id=lease_id)
        await wait_until(lambda: app.read("lease") != lease_id, WATCH_TIMEOUT_SECONDS)


async def test_proxy_caches_secrets_of_each_namespace_separately(create_tenant, app):
    tenants = dict(create_tenant() for _ in range(2))
    for name, tenant in tenants.items():
        tenant.write("secret/data/x", data={"value": name})
    (name, tenant), token = next(iter(tenants.items())), app.root_token
    async with running_proxy(app, "cache { cache_static_secrets = true }") as proxy:

        async def read_cached(namespace):
            async with asyncio.timeout(50):
                while not is_hit(response := await proxy.get("secret/data/x", token, X_Vault_Namespace=namespace)):
                    await asyncio.sleep(0.02)
            return response.data()["data"]["value"]

        assert [await read_cached(each) for each in tenants] == list(tenants)
        await proxy.call("PUT", f"{name}/secret/data/x", {"data": {"value": "by path"}}, token)
        assert (await proxy.get("secret/data/x", token, X_Vault_Namespace=name)).data()["data"]["value"] == "by path"
        await proxy.get_until(f"{name}/secret/data/x", is_hit, token)
        tenant.write("secret/data/x", data={"value": "at the server"})
        await proxy.get_until(f"{name}/secret/data/x", lambda reply: b"at the server" in reply.body, token)
        async with asyncio.timeout(50):
            while await read_cached(name) != "at the server":
                await asyncio.sleep(0.02)


async def test_a_session_shares_its_connections_with_another_namespace(create_tenant, dev_server):
    name, tenant = create_tenant()
    session = Session(Settings(dev_server.address))
    try:
        for client, is_listed in ((session.with_namespace(name), True), (session, False)):
            response = await client.request("GET", "sys/auth", token=dev_server.token)
            assert (f"{tenant.name}/" in response.data()) == is_listed
    finally:
        await session.close()


@pytest.mark.parametrize("is_nested", [False, True])
async def test_mount_path_may_start_with_a_namespace(create_tenant, dev_server, tmp_path, is_nested):
    name, app = create_tenant()
    parent, child = "", name
    if is_nested:
        app.write("sys/namespaces/child")
        app.write("child/sys/mounts/secret", type="kv-v2")
        parent, child, app = (
            name,
            "child",
            Application(app.address, app.root_token, tmp_path, namespace=f"{name}/child"),
        )
    app.put("a", "first")
    auth = app.auto_auth(app.sink()).replace('mount_path = "', f'mount_path = "{child}/')
    template = app.template("value", app.value_of("a").replace('"secret/', f'"{child}/secret/data/'))
    async with running_agent(app.configure(auth, template, vault=f'namespace = "{parent}"')) as agent:
        await agent.wait_for(lambda: app.read("value") == "first" or agent.metric("auth.failure"))
        assert app.read("value") == "first"
