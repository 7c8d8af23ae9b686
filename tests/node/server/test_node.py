import asyncio
import io
import ssl
import urllib.error
import urllib.request

import pytest
from support.harness.clusters.server_node import running_server_node
from support.servers.server import free_port

from strongroom_cluster.errors import JournalCorrupt
from strongroom_node.config.options import ServerOptions
from strongroom_node.core.ceremonies.bodies import InitBody, UnsealBody
from strongroom_node.core.development import set_up_development
from strongroom_node.server.development import generate_certificates
from strongroom_node.server.node import ServerNode
from strongroom_node.server.plan import build_log_settings, load_server_plan
from strongroom_node.telemetry.log import ServerLog
from strongroom_node.telemetry.metrics import get_hostname


@pytest.fixture
async def dev():
    options = ServerOptions(dev=True, dev_root_token_id="root", dev_listen_address="127.0.0.1:0")
    async with running_server_node(options) as node:
        yield node


async def get(url, token="", context=None):
    def send():
        request = urllib.request.Request(url, headers={"X-Vault-Token": token} if token else {})
        try:
            with urllib.request.urlopen(request, timeout=60, context=context) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read().decode()

    return await asyncio.to_thread(send)


async def test_dev_server_is_unsealed_and_serves_metrics(dev):
    assert dev.share
    status, body = await get(f"{dev.address}/v1/sys/health")
    assert status == 200
    assert '"sealed":false' in body
    status, body = await get(f"{dev.address}/v1/sys/metrics?format=prometheus", "root")
    assert status == 200
    assert "vault_core_unsealed{" in body
    assert "vault_runtime_alloc_bytes" in body
    assert "vault_log_lines_lost 0\n" in body
    assert (await get(f"{dev.address}/v1/sys/metrics"))[0] == 403
    assert (await get(f"{dev.address}/v1/sys/metrics?format=odd", "root")) == (
        400,
        'metric response format "odd" unknown',
    )


async def test_log_level_can_be_changed_at_runtime(dev):
    dev.core.host.set_log_level("trace", "http")
    assert dev.core.host.get_log_levels()["http"] == "trace"


async def test_no_secret_is_logged(dev):
    await get(f"{dev.address}/v1/secret/data/x", "root")
    text = dev.stream.getvalue()
    assert text.count("sealed") == 1, "nothing of what is done on the way"
    assert "vault is unsealed" in text
    assert dev.share not in text


async def test_dev_no_kv_mounts_no_kv_engine():
    options = ServerOptions(
        dev=True, dev_root_token_id="root", dev_listen_address="127.0.0.1:0", dev_no_kv=True, dev_kv_v1=True
    )
    async with running_server_node(options) as node:
        assert "secret/" not in node.core.components.mounts.all()


async def test_wildcard_listen_address_is_shown_as_loopback():
    async with running_server_node(ServerOptions(dev=True, dev_listen_address="[::]:0")) as node:
        assert node.address == f"http://127.0.0.1:{node.listeners[0].port}"
        assert (await get(f"{node.address}/v1/sys/health"))[0] == 200


async def fetch_node_headers(tmp_path, extra_config):
    file = tmp_path / "server.hcl"
    file.write_text(f"""
storage "raft" {{
  path    = "{tmp_path}/data"
  node_id = "one"
}}
listener "tcp" {{
  address     = "127.0.0.1:0"
  tls_disable = true
}}
cluster_addr  = "https://127.0.0.1:8201"
disable_mlock = true
{extra_config}
""")
    async with running_server_node(ServerOptions(config_paths=(str(file),))) as node:

        def send():
            with urllib.request.urlopen(f"{node.address}/v1/sys/seal-status", timeout=60) as response:
                return {name: response.headers[name] for name in ("X-Vault-Hostname", "X-Vault-Raft-Node-ID")}

        return await asyncio.to_thread(send)


@pytest.mark.integration
async def test_node_headers_are_sent_only_if_enabled(tmp_path):
    config = "enable_response_header_hostname = true\nenable_response_header_raft_node_id = true"
    headers = await fetch_node_headers(tmp_path, config)
    assert headers == {"X-Vault-Hostname": get_hostname(), "X-Vault-Raft-Node-ID": "one"}
    assert await fetch_node_headers(tmp_path, "") == {"X-Vault-Hostname": None, "X-Vault-Raft-Node-ID": None}


async def test_journal_failure_stops_the_node_and_only_the_first_failure_is_recorded(dev):
    dev.fail(JournalCorrupt("the disk is gone"))
    dev.fail(OSError("later"))
    assert dev.shutdown_requested.is_set()
    assert str(dev.failure) == "the disk is gone"


CONFIGURATION = """
storage "file" {{ path = "{folder}/data" }}
listener "tcp" {{
  address = "127.0.0.1:0"
  tls_cert_file = "{folder}/tls/vault-cert.pem"
  tls_key_file = "{folder}/tls/vault-key.pem"
}}
disable_mlock = true
log_level = "{level}"
max_lease_ttl = "{ttl}"
"""


@pytest.mark.integration
async def test_reload_applies_log_levels_and_certificates_and_rejects_invalid_files(tmp_path):
    file = tmp_path / "server.hcl"

    def write(level, ttl="768h"):
        file.write_text(CONFIGURATION.format(folder=tmp_path, level=level, ttl=ttl))

    first = generate_certificates(str(tmp_path / "tls"), [])
    trust_first = ssl.create_default_context(cafile=first.ca)
    write("info")
    async with running_server_node(ServerOptions(config_paths=(str(file),))) as node:
        url = f"{node.address}/v1/sys/seal-status"
        assert (await get(url, context=trust_first))[0] == 200
        second = generate_certificates(str(tmp_path / "tls"), [])
        trust_second = ssl.create_default_context(cafile=second.ca)
        write("debug", "24h")
        file.write_text(file.read_text() + 'user_lockout "all" { lockout_threshold = 9 }')
        assert node.reload({})
        assert node.core.components.lockout.server_config == {"all": {"lockout_threshold": 9}}
        assert node.core.host.get_log_levels()["core"] == "debug"
        assert (await get(url, context=trust_second))[0] == 200
        assert "changed setting requires a restart: setting=max_lease_ttl" in node.stream.getvalue()

        (tmp_path / "tls" / "vault-key.pem").write_text("torn")
        assert not node.reload({})
        assert node.stream.getvalue().count("configuration reloaded") == 1
        assert "configuration was only partly reloaded" in node.stream.getvalue()
        assert (await get(url, context=trust_second))[0] == 200

        file.write_text("log_level = ")
        assert not node.reload({})
        assert f"{file}:1:" in node.stream.getvalue()
        assert node.core.host.get_log_levels()["core"] == "debug"


async def test_enable_unauthenticated_access_is_empty_by_default_and_is_reloaded(tmp_path):
    file = tmp_path / "server.hcl"
    base = 'storage "inmem" {}\nlistener "tcp" {\naddress = "127.0.0.1:0"\ntls_disable = true\n}\nworkers = 0\n'
    base += "disable_mlock = true\n"  # it would lock the test process
    file.write_text(base)
    async with running_server_node(ServerOptions(config_paths=(str(file),))) as node:
        await set_up_development(node.core.seal_manager, node.core.components)
        urls = [f"{node.address}/v1/sys/{path}" for path in ("rekey/init", "generate-root/attempt")]
        assert [(await get(url))[0] for url in urls] == [403, 403]
        for setting, statuses in (('enable_unauthenticated_access = ["generate-root"]', [403, 200]), ("", [403, 403])):
            file.write_text(base + setting)
            assert node.reload({})
            assert [(await get(url))[0] for url in urls] == statuses


async def test_port_in_use_fails_the_start_without_leaking_resources(dev):
    port = dev.listeners[0].port
    options = ServerOptions(dev=True, dev_root_token_id="root", dev_listen_address=f"127.0.0.1:{port}")
    with pytest.raises(OSError, match=str(port)):
        async with running_server_node(options):
            raise AssertionError("two servers share a port")


@pytest.mark.integration
async def test_a_node_that_never_started_can_be_stopped(tmp_path):
    file = tmp_path / "server.hcl"
    file.write_text(
        f'storage "file" {{ path = "{tmp_path}/data" }}\nlistener "tcp" {{ address = "127.0.0.1:0" tls_disable = true }}'
    )
    options = ServerOptions(config_paths=(str(file),))
    plan = load_server_plan(options, {})
    for _ in range(2):  # the second iteration checks that the directory was unlocked
        node = ServerNode(options, plan, ServerLog(build_log_settings(plan.config), io.StringIO()), "")
        await node.stop()


@pytest.mark.integration
async def test_data_on_raft_storage_survives_a_restart(tmp_path):
    file = tmp_path / "server.hcl"
    file.write_text(
        f'storage "raft" {{ path = "{tmp_path}/data" }}\n'
        'listener "tcp" { address = "127.0.0.1:0" tls_disable = true }\ndisable_mlock = true\n'
    )
    async with running_server_node(ServerOptions(config_paths=(str(file),))) as node:
        init_result = await node.core.seal_manager.initialize(InitBody(secret_shares=1, secret_threshold=1))
        await node.core.seal_manager.unseal(UnsealBody(key=init_result["keys_base64"][0]))
        assert (await get(f"{node.address}/v1/auth/token/lookup-self", init_result["root_token"]))[0] == 200
    async with running_server_node(ServerOptions(config_paths=(str(file),))) as node:
        assert (await get(f"{node.address}/v1/sys/health"))[0] == 503
        await node.core.seal_manager.unseal(UnsealBody(key=init_result["keys_base64"][0]))
        assert (await get(f"{node.address}/v1/auth/token/lookup-self", init_result["root_token"]))[0] == 200


@pytest.mark.integration
async def test_reload_rereads_the_ca_with_which_a_member_searches_for_others(tmp_path):
    ca_file = generate_certificates(str(tmp_path), ()).ca
    (tmp_path / "server.hcl").write_text(f"""
storage "raft" {{
  path = "{tmp_path}/data"
  retry_join {{ leader_api_addr = "https://127.0.0.1:{free_port()}", leader_ca_cert_file = "{ca_file}" }}
}}
listener "tcp" {{ address = "127.0.0.1:0", tls_disable = true }}
disable_mlock = true
""")
    async with running_server_node(ServerOptions(config_paths=(str(tmp_path / "server.hcl"),))) as node:
        locator = node.core.cluster.member_locator
        await locator._search()
        ca_file.write_text("")
        assert not node.reload({})
        assert "it is empty" in node.reload_problems["join"]
        generate_certificates(str(tmp_path), ())
        assert (node.reload({}), node.reload_problems) == (True, {})
        await locator._search()
        trusted_cas = locator._tls_contexts[0].get_ca_certs(binary_form=True)
        assert trusted_cas == [ssl.PEM_cert_to_DER_cert(ca_file.read_text())]
