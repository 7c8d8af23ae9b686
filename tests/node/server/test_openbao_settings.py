"""Settings that configurations written for OpenBao and Vault use, on a running node."""

import asyncio
import json
import re
import shutil
import socket
import ssl

import pytest
from support.fakes.plugin import install_fake_plugin
from support.harness.clusters.server_node import running_server_node
from support.harness.polling import wait_until
from support.servers.server import free_port

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.config.options import ServerOptions
from strongroom_node.core.ceremonies.bodies import InitBody, UnsealBody
from strongroom_node.http.local import redact_status
from strongroom_node.http.response import build_json_response
from strongroom_node.http.server.tls import TLSInvalid
from strongroom_node.server.development import generate_certificates
from strongroom_node.server.plan import load_server_plan

LISTENER = 'address = "127.0.0.1:0"\ntls_disable = true'


def write_config(directory, text="", listener=LISTENER, storage='"inmem" {}'):
    file = directory / "server.hcl"
    file.write_text(f'storage {storage}\nlistener "tcp" {{\n{listener}\n}}\ndisable_mlock = true\nworkers = 0\n{text}')
    return ServerOptions(config_paths=(str(file),))


async def initialize(node):
    """Initialize and unseal a node, and return a function that calls it with the root token."""
    result = await node.core.seal_manager.initialize(InitBody(secret_shares=1, secret_threshold=1))
    await node.core.seal_manager.unseal(UnsealBody(key=result["keys_base64"][0]))
    client = SyncClient(Settings(node.address), result["root_token"])
    return lambda *arguments: asyncio.to_thread(client.call, *arguments)


@pytest.mark.integration
async def test_raft_node_listens_on_every_address_if_the_host_is_empty(tmp_path):
    port = free_port()
    listener = f'address = ":0"\ncluster_address = ":{port}"\ntls_disable = true'
    storage = f'"raft" {{ path = "{tmp_path}/data" }}'
    options = write_config(tmp_path, f'cluster_addr = "https://127.0.0.1:{port}"', listener, storage)
    async with running_server_node(options) as node:
        call = await initialize(node)
        assert (await call("GET", "auth/token/lookup-self")).data()["policies"] == ["root"]
        for host in ("127.0.0.1", "127.0.0.2"):
            socket.create_connection((host, port)).close()


def test_cluster_address_without_a_host_is_advertised_with_the_listeners_host(tmp_path):
    options = write_config(tmp_path, listener='address = "[::1]:8200"\ncluster_address = ":9000"\ntls_disable = true')
    assert load_server_plan(options, {}).config.cluster_addr == "https://[::1]:9000"


async def test_tls_auto_reload_serves_a_new_certificate_once_its_key_is_replaced_too(tmp_path):
    old = generate_certificates(str(tmp_path / "old"), [])
    new = generate_certificates(str(tmp_path / "new"), [])
    listener = f"""
        address = "127.0.0.1:0"
        tls_cert_file = "{tmp_path}/old/vault-cert.pem"
        tls_key_file = "{tmp_path}/old/vault-key.pem"
        tls_auto_reload = true
        tls_auto_reload_interval = "10ms"
    """

    async def connect(certificates):
        context = ssl.create_default_context(cafile=certificates.ca)
        _, writer = await asyncio.open_connection("127.0.0.1", node.listeners[0].port, ssl=context)
        writer.transport.abort()

    def replace_file(name):
        shutil.move(tmp_path / "new" / name, tmp_path / "old" / name)

    async with running_server_node(write_config(tmp_path, listener=listener)) as node:
        first_context = node.listeners[0].tls_context.current
        replace_file("vault-cert.pem")
        await wait_until(lambda: "certificate was not reloaded" in node.stream.getvalue())
        await connect(old)
        replace_file("vault-key.pem")
        await wait_until(lambda: node.listeners[0].tls_context.current is not first_context)
        await connect(new)


def format_plugin_stanza(binary, name="fake", args=("secret",), version="1.0.0"):
    return f"""
        plugin "secret" "{name}" {{
          command = "{binary.command}"
          version = "{version}"
          sha256sum = "{binary.sha256}"
          args = {json.dumps(args)}
        }}
    """


@pytest.mark.integration
async def test_plugin_stanza_is_registered_at_startup_and_on_reload(tmp_path):
    binary = install_fake_plugin(tmp_path)
    settings = f'plugin_directory = "{tmp_path}"\nplugin_auto_register = true\n'
    invalid = format_plugin_stanza(binary, "a/b") + format_plugin_stanza(binary, "reserved", version="1.0.0+builtin")
    async with running_server_node(write_config(tmp_path, settings + invalid + format_plugin_stanza(binary))) as node:
        call = await initialize(node)
        await call("POST", "sys/mounts/fake", {"type": "fake"})
        await call("PUT", "fake/items/a", {"value": "1"})
        assert set(re.findall(r"declared plugin not registered: name=(\S+)", node.stream.getvalue())) == {
            "a/b",
            "reserved",
        }
        write_config(tmp_path, settings + format_plugin_stanza(binary, args=("secret", "a, b")))
        assert node.reload({})
        catalog = node.core.components.plugins.external
        await wait_until(lambda: catalog.find_binary("secret", "fake", "v1.0.0").args == ("secret", "a, b"))


async def test_plugin_stanza_is_not_registered_without_plugin_auto_register(tmp_path):
    stanza = format_plugin_stanza(install_fake_plugin(tmp_path))
    async with running_server_node(write_config(tmp_path, f'plugin_directory = "{tmp_path}"{stanza}')) as node:
        await initialize(node)
        assert node.core.components.plugins.external.get("secret", "fake") is None
        assert "no effect without plugin_auto_register" in str(node.plan.loaded.notices)


@pytest.mark.parametrize(
    ("kind", "setting", "reason"),
    [
        ("secret", 'image = "example.com/plugin"', "images are not downloaded"),
        ("kms", "", "it needs a type"),
        ("secret", 'command = "../sh"', "command must name a file directly"),
        ("secret", 'sha256sum = "ab"', "sha256sum must have 64"),
        ("secret", 'env = ["A"]', "each item of env"),
    ],
)
def test_unusable_plugin_stanza_is_ignored_with_its_reason(tmp_path, kind, setting, reason):
    stanza = f'plugin "{kind}" "x" {{\ncommand = "x"\nsha256sum = "{"a" * 64}"\n{setting}\n}}'
    plan = load_server_plan(write_config(tmp_path, stanza), {})
    assert plan.config.plugins == ()
    assert f"plugin stanza is ignored: {reason}" in str(plan.loaded.notices)


@pytest.mark.parametrize(
    ("setting", "hidden"),
    [
        ("redact_addresses", {"leader_address", "leader_cluster_address"}),
        ("redact_cluster_name", {"cluster_name"}),
        ("redact_version", {"version", "build_date"}),
    ],
)
async def test_redact_setting_hides_only_its_fields(tmp_path, monkeypatch, setting, hidden):
    leader = {"leader_address": "https://a:8200", "leader_cluster_address": "https://a:8201"}
    async with running_server_node(write_config(tmp_path, listener=f"{LISTENER}\n{setting} = true")) as node:
        call = await initialize(node)
        monkeypatch.setattr(node.core, "build_leader_status", lambda: leader)
        responses = [await call("GET", f"sys/{path}") for path in ("health", "leader", "seal-status")]
        responses.append(await call("PUT", "sys/unseal", {"key": "00" * 32}))
    names = {*leader, "cluster_name", "version"} | hidden
    fields = [item for response in responses for item in response.json().items() if item[0] in names]
    assert {name for name, value in fields if value} == names - hidden
    status = responses[1].json()
    assert status["leader_address"] or status.get("has_leader"), "the UI would report that no node is active"


@pytest.mark.parametrize(("field", "is_shown"), [("leader_address", False), ("version", True)])
def test_redacted_addresses_include_the_peers_in_a_waiting_nodes_warning(field, is_shown):
    status = {"self_init": {"state": "empty"}, "warnings": ["Waiting to initialize: 192.0.2.7 is unreachable"]}
    body = redact_status("sys/seal-status", build_json_response(status), (field,)).body
    assert (b"192.0.2.7" in body) == is_shown
    assert b"self_init" in body, "the other nodes need the report"


async def test_listener_accepts_only_the_configured_key_exchanges(tmp_path):
    certificates = generate_certificates(str(tmp_path), [])

    def configure(names):
        files = f'tls_cert_file = "{tmp_path}/vault-cert.pem"\ntls_key_file = "{tmp_path}/vault-key.pem"'
        return write_config(
            tmp_path, listener=f'address = "127.0.0.1:0"\n{files}\ntls_key_exchange_preferences = {names}'
        )

    def connect(curve):
        context = ssl.create_default_context(cafile=certificates.ca)
        context.set_ecdh_curve(curve)
        with socket.create_connection(("127.0.0.1", node.listeners[0].port)) as connection:
            context.wrap_socket(connection, server_hostname="127.0.0.1").close()

    async with running_server_node(configure('["Future", "CurveP384", "CurveP521"]')) as node:
        for curve in ("secp384r1", "secp521r1"):
            await asyncio.to_thread(connect, curve)
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await asyncio.to_thread(connect, "prime256v1")
    with pytest.raises(TLSInvalid, match="supports none of them"):
        async with running_server_node(configure('["Future"]')):
            raise AssertionError("the restriction was ignored")
