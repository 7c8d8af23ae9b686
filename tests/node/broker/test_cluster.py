"""A shared broker with TLS, in a namespace of three real nodes with TLS, through a failover and an outage."""

import asyncio
import time

import pytest
from support.broker.bench import KEY
from support.harness.audit import read_audit_entries
from support.harness.clients.agents import Application, agent_process
from support.harness.clusters.cluster import running_cluster
from support.harness.polling import wait_until
from support.servers.server import free_port

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture
def cluster(tmp_path):
    (tmp_path / "audit").mkdir()
    with running_cluster(
        tmp_path / "cluster", tls="required", extra=f'audit_file_dirs = ["{tmp_path}/audit"]'
    ) as cluster:
        yield cluster


async def test_broker_decides_through_a_failover_and_responds_with_503_without_a_quorum(cluster, bench, tmp_path):
    leader, standby = cluster.leader(), cluster.standbys()[0]
    audit_file = tmp_path / "audit/audit.log"
    cluster.root(leader, "PUT", "sys/audit/file", {"type": "file", "options": {"file_path": str(audit_file)}})
    cluster.root(leader, "PUT", "sys/namespaces/shop", {})
    cluster.root(leader, "PUT", "shop/sys/mounts/secret", {"type": "kv-v2"})
    app = Application(standby.address, cluster.token, tmp_path, ca_cert=str(cluster.ca_file), namespace="shop")
    app.put("key", KEY)
    app.write("sys/policies/acl/caller", policy='path "broker/api" { capabilities = ["read"] }')
    token = app.root.call("PUT", "auth/token/create", {"policies": ["caller"]}).json()["auth"]["client_token"]
    port = free_port()
    bench.authority = f"localhost:{bench.api.port}"
    block = f"""broker {{
      address = "127.0.0.1:{port}"
      ca_key_file = "{tmp_path}/ca.key"
      tls_cert_file = "{cluster.folder}/crt.pem"
      tls_key_file = "{cluster.folder}/key.pem"
      service "api" {{ host = "{bench.authority}" secret = "secret/{app.name}/key" field = "value" }}
    }}"""
    with agent_process(app.configure(app.auto_auth(), block, vault='namespace = "shop"'), command="proxy") as proxy:
        proxy.wait_for(lambda: "logged in" in proxy.log)
        broker = await bench.open(f"https://localhost:{port}", token, ca_cert=str(cluster.ca_file))
        tunnel = await broker.open_tunnel()
        assert (await tunnel.request("GET /before")).status == 200
        assert (await broker.request("POST /")).error == (403, "permission_denied")
        await wait_until(lambda: audit_file.exists() and "/before" in audit_file.read_text())
        request = next(entry["request"] for entry in read_audit_entries(audit_file) if "headers" in entry["request"])
        assert request["headers"] == {"x-correlation-id": [f"broker/api GET {bench.authority}/before"]}
        assert (request["path"], request["namespace"]["path"]) == ("sys/explain", "shop/")

        cluster.kill(leader)
        while (reply := await tunnel.request("GET /during")).status != 200:  # on a busy machine, an election is slow
            assert reply.error == (503, "server_unavailable")
            tunnel = await broker.open_tunnel()
        await asyncio.to_thread(cluster.leader)
        app.put("key", "MARKED-new")
        await tunnel.request("GET /after")
        assert bench.api.requests[-1].get_all("authorization") == ["Bearer MARKED-new"]
        app.write("auth/token/revoke", token=token)
        assert (await tunnel.request("GET /revoked")).error == (403, "permission_denied")

        cluster.kill(next(node for node in cluster.running() if node is not standby))
        tunnel = await broker.open_tunnel()
        started_at = time.monotonic()
        assert (await tunnel.request("GET /outage")).error == (503, "server_unavailable")
        assert time.monotonic() - started_at < 5
    assert [request.target for request in bench.api.requests] == ["/before", "/during", "/after"]
    assert not any(secret in proxy.log for secret in ("MARKED", token))
