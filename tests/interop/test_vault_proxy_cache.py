"""Vault Proxy with `cache_static_secrets` follows our events, and so stops serving data that has changed."""

import hashlib
import json
from datetime import UTC, datetime

import pytest
from support.harness.clients.agents import Application, agent_process
from support.harness.clients.subscriber import format_policy
from support.harness.polling import wait_for
from support.servers.conda import find_program
from support.servers.proxies import AUTO_TOKEN, ProxyClient, build_listener, is_hit
from support.servers.server import free_port, running_dev

from strongroom_node.engines.kv.events import UNMOUNT_EVENTS_MAX

pytestmark = pytest.mark.interop


class ProxiedServer:
    """A server, and a client of the Vault Proxy in front of it."""

    def __init__(self, app, proxy, process):
        self.app = app
        self.process = process
        self.proxy = proxy

    def call(self, method, path, /, **body):
        return self.app.root.call(method, path, body or None).data()

    async def cache(self, path):
        await self.proxy.get_until(path, is_hit)

    async def wait_for_earlier_events(self):
        """Wait until the proxy has processed all events so far, which it does in order."""
        path = "secret/data/marker"
        self.call("PUT", path, data={})
        await self.cache(path)
        version = self.call("PUT", path, data={})["version"]
        await self.proxy.get_until(path, lambda response: response.data()["metadata"]["version"] == version)

    async def read_through_proxy_and_directly(self, path):
        await self.wait_for_earlier_events()
        server = ProxyClient(self.app.address)
        responses = [await self.proxy.get(path), await server.get(path, self.app.root_token)]
        return [(response.status, response.data() if response.status == 200 else None) for response in responses]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with running_dev() as running:
        app = Application(running.address, running.token, tmp_path_factory.mktemp("proxy"))
        app.write(f"sys/policies/acl/{app.name}", policy=format_policy("*").replace('"list"', '"read", "list"'))
        app.write("sys/namespaces/team")
        app.write("team/sys/mounts/secret", type="kv-v2")
        app.write("sys/mounts/v1", type="kv")
        port = free_port()
        config = app.configure(build_listener(port), "cache { cache_static_secrets = true }", AUTO_TOKEN)
        with agent_process(config, "-log-level=debug", binary=find_program("vault", "vault"), command="proxy") as proxy:
            proxy.wait_for(lambda: "finished pre-event stream update" in proxy.log)
            yield ProxiedServer(app, ProxyClient(f"http://127.0.0.1:{port}"), proxy)


def import_history(server, mount, name, *versions):
    metadata = server.call("GET", f"{mount}/metadata/{name}")
    cas = hashlib.sha256(json.dumps(metadata, sort_keys=True, separators=(",", ":")).encode()).hexdigest()
    history = {"created": 1, "updated": 1, "current": len(versions), "versions": versions}
    server.call("PUT", mount.replace("secret", f"sys/import/secret/secret/{name}"), history=history, cas=cas)


def change_secret(server, change, mount, name, times):
    tools = mount.replace("secret", "sys")
    match change.split("-"):
        case ["write" | "patch" as operation]:
            server.call("PUT" if operation == "write" else "PATCH", f"{mount}/data/{name}", data={"value": "new"})
        case ["delete", "data" | "metadata" as prefix]:
            server.call("DELETE", f"{mount}/{prefix}/{name}")
        case ["delete" | "destroy" as operation, version]:
            server.call("PUT", f"{mount}/{operation}/{name}", versions=[int(version)])
        case ["undelete"]:
            server.call("PUT", f"{mount}/delete/{name}", versions=[2])
            server.call("PUT", f"{mount}/undelete/{name}", versions=[2])
        case ["move"]:
            server.call("PUT", f"{tools}/move", **{"from": f"secret/{name}", "to": f"secret/{name}-moved"})
        case ["undo", version]:
            server.call("PUT", f"{tools}/undo", path=f"secret/{name}", to=times[int(version)])
        case ["custom", method]:
            server.call(method.upper(), f"{mount}/metadata/{name}", custom_metadata={"owner": "new"})
        case ["trim"]:
            server.call("PUT", f"{mount}/metadata/{name}", max_versions=1)
            server.call("PUT", f"{mount}/data/{name}", data={"value": "new"})
        case ["import"]:
            import_history(server, mount, name, {"created": 1, "data": '{"value":"imported"}'})


@pytest.mark.parametrize("mount", ["secret", "team/secret"])
@pytest.mark.parametrize(
    "change",
    [
        *("write", "patch", "delete-data", "delete-1", "delete-2", "undelete", "destroy-1", "destroy-2"),
        *("delete-metadata", "move", "undo-0", "undo-1", "import", "custom-put", "custom-patch", "trim"),
    ],
)
async def test_proxy_returns_what_the_server_does_after_a_change(server, mount, change):
    times = [datetime.now(UTC).isoformat()]
    for value in ("first", "second"):
        server.call("PUT", f"{mount}/data/{change}", data={"value": value})
        times.append(datetime.now(UTC).isoformat())
    await server.wait_for_earlier_events()
    paths = [f"{mount}/data/{change}{query}" for query in ("", "?version=1", "?version=2")]
    for path in paths:
        await server.cache(path)
    change_secret(server, change, mount, change, times)
    for path in paths:
        proxied, direct = await server.read_through_proxy_and_directly(path)
        assert proxied == direct, path


async def test_proxy_follows_a_write_and_a_deletion_in_kv_v1(server):
    server.call("PUT", "v1/a", value="first")
    await server.cache("v1/a")
    server.call("PUT", "v1/a", value="second")
    assert await server.read_through_proxy_and_directly("v1/a") == [(200, {"value": "second"})] * 2
    server.call("DELETE", "v1/a")
    assert await server.read_through_proxy_and_directly("v1/a") == [(404, None)] * 2


@pytest.mark.parametrize("namespace", ["", "team/"])
@pytest.mark.parametrize(("kind", "name"), [("kv", "a/b"), ("kv-v2", "data/a/b")])
@pytest.mark.parametrize("change", ["unmount", "remount"])
async def test_proxy_evicts_the_secrets_of_a_mount_that_leaves_its_path(server, namespace, kind, name, change):
    mount = f"{kind}-{change}"
    path = f"{namespace}{mount}/{name}"
    server.call("PUT", f"{namespace}sys/mounts/{mount}", type=kind)
    server.call("PUT", path, data={"value": "first"})
    await server.wait_for_earlier_events()
    await server.cache(path)
    if change == "unmount":
        server.call("DELETE", f"{namespace}sys/mounts/{mount}")
    else:
        server.call("PUT", f"{namespace}sys/remount", **{"from": mount, "to": f"{mount}-moved"})
    assert await server.read_through_proxy_and_directly(path) == [(404, None)] * 2


@pytest.mark.slow  # the proxy reconnects after ten seconds
async def test_proxy_evicts_the_secrets_of_a_large_mount_when_it_reconnects(server):
    server.call("PUT", "sys/mounts/large", type="kv")
    for number in range(UNMOUNT_EVENTS_MAX + 1):
        server.call("PUT", f"large/{number}", value="first")
    await server.wait_for_earlier_events()
    await server.cache("large/0")
    connection_count = server.process.log.count("finished pre-event stream update")
    server.call("DELETE", "sys/mounts/large")
    wait_for(lambda: server.process.log.count("finished pre-event stream update") > connection_count)
    assert await server.read_through_proxy_and_directly("large/0") == [(404, None)] * 2


@pytest.mark.slow  # periodic work runs once a minute
async def test_proxy_evicts_an_expired_version(server):
    server.call("PUT", "secret/metadata/expiring", delete_version_after="10s")
    server.call("PUT", "secret/data/expiring", data={"value": "first"})
    await server.wait_for_earlier_events()
    paths = ["secret/data/expiring", "secret/data/expiring?version=1"]
    for path in paths:
        await server.cache(path)
    wait_for(lambda: f"evicting response from cache: path={paths[0]}" in server.process.log, seconds=120)
    for path in paths:
        assert await server.read_through_proxy_and_directly(path) == [(404, None)] * 2
