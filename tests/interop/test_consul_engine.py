"""The `consul` engine against a real Consul agent, over TLS and with a token that may only manage ACLs."""

import asyncio
from dataclasses import replace

import hvac
import pytest
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.manual import PROJECT, read_steps, run_on_dev_server
from support.harness.node import running_node
from support.servers.databases.redis import running_redis
from support.servers.real_services import running_consul, wait_until

from strongroom_node.engines.consul import credentials
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable
from strongroom_node.sdk.web import WebClient, WebRequestFailed

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def consul():
    with running_consul() as running:
        running.create_token("readers", 'key_prefix "shop/" { policy = "read" }')
        assert running.call("PUT", "acl/role", {"Name": "reading", "Policies": [{"Name": "readers"}]})[0] == 200
        running.call("PUT", "kv/shop/a", 1)
        yield running


@pytest.fixture(scope="module")
def access(consul):
    token = consul.create_token("strongroom", 'acl = "write"')
    return {"address": f"127.0.0.1:{consul.tls_port}", "scheme": "https", "ca_cert": consul.ca_pem, "token": token}


@pytest.fixture
async def node(access, monkeypatch):
    monkeypatch.setattr(credentials, "IN_FLIGHT_SECONDS_MAX", 0.01)
    async with running_node() as running:
        await running.request("update", "sys/mounts/consul", type="consul")
        await running.request("update", "consul/config/access", "root", access)
        await running.request("update", "consul/roles/app", consul_policies="readers", ttl="1h")
        yield running


def list_accessors(consul):
    return {token["AccessorID"] for token in consul.call("GET", "acl/tokens")[1]}


async def revoke_all(node):
    await node.request("update", "sys/leases/revoke-prefix/consul/creds", sync=True)


@pytest.mark.parametrize("role", [{"consul_policies": "readers"}, {"consul_roles": "reading", "local": True}], ids=str)
async def test_token_has_exactly_the_permissions_of_its_role_until_it_is_revoked(node, consul, role):
    await node.request("update", "consul/roles/app", ttl=60, **role)
    lease = await node.request("read", "consul/creds/app")
    token = lease.data["token"]
    assert consul.call("GET", "acl/token/self", token=token)[1]["Local"] == role.get("local", False)
    assert consul.call("GET", "kv/shop/a", token=token)[0] == 200
    assert consul.call("PUT", "kv/shop/a", 2, token=token)[0] == 403
    node.time += 50
    assert (await node.request("update", "sys/leases/renew", lease_id=lease.secret.lease_id)).secret.ttl == 60
    await revoke_all(node)
    assert consul.call("GET", "kv/shop/a", token=token)[0] == 403


async def test_a_service_identity_keeps_its_datacenters(node, consul):
    await node.request("update", "consul/roles/app", service_identities="web:dc1,dc2")
    token = consul.call("GET", "acl/token/self", token=(await node.request("read", "consul/creds/app")).data["token"])[
        1
    ]
    assert token["ServiceIdentities"] == [{"ServiceName": "web", "Datacenters": ["dc1", "dc2"]}]


@pytest.mark.parametrize(
    ("role", "reason"),
    [({"consul_policies": "leader-timeout"}, "leader-timeout"), ({"node_identities": "a:dc1"}, "NodeIdentities")],
    ids=["unknown policy", "unsupported identity"],
)
async def test_rejected_token_creation_leaves_no_token_in_consul(node, consul, role, reason):
    before = list_accessors(consul)
    await node.request("update", "consul/roles/app", **role)
    error = await node.expect_error("read", "consul/creds/app")
    assert isinstance(error, BadRequest)
    assert reason in str(error)
    await revoke_all(node)
    assert list_accessors(consul) == before


@pytest.mark.parametrize("is_after", [False, True])
async def test_an_interrupted_creation_leaves_no_token(node, consul, monkeypatch, is_after):
    before, send_request = list_accessors(consul), WebClient.send_request

    async def interrupt(*arguments, **options):
        if is_after:
            await send_request(*arguments, **options)
        raise WebRequestFailed("the server closed the connection")

    with monkeypatch.context() as patched:
        patched.setattr(WebClient, "send_request", interrupt)
        assert isinstance(await node.expect_error("read", "consul/creds/app"), SystemUnreachable)
    assert len(list_accessors(consul) - before) == is_after
    node.time += 61
    await revoke_all(node)
    assert list_accessors(consul) == before


async def test_a_deleted_token_counts_as_revoked_only_while_the_management_token_works(node, consul, access):
    accessor = (await node.request("read", "consul/creds/app")).data["accessor"]
    await node.request(
        "update", "consul/config/access", "root", {**access, "token": "0f0e0d0c-0b0a-0908-0706-050403020100"}
    )
    assert isinstance(await node.expect_error("read", "consul/creds/app"), SystemRejected)
    assert "config/access" in str(await node.expect_error("update", "sys/leases/revoke-prefix/consul/creds", sync=True))
    assert consul.call("DELETE", f"acl/token/{accessor}")[0] == 200
    await node.request("update", "consul/config/access", "root", access)
    await revoke_all(node)


async def test_engine_bootstraps_acls_once_and_stores_the_bootstrap_token(node, consul):
    assert "failed to bootstrap" in str(
        await node.expect_error("update", "consul/config/access", "root", {"address": consul.address})
    )
    with running_consul(is_bootstrapped=False) as fresh:
        for _ in range(2):
            await node.request("update", "consul/config/access", "root", {"address": f"unix://{fresh.unix_socket}"})
        await node.request("update", "consul/roles/app", token_type="management")
        token = (await node.request("read", "consul/creds/app")).data["token"]
        assert fresh.call("PUT", "kv/any", 1, token=token) == (200, True)


def test_consul_and_redis_credentials_expire_after_the_active_node_is_killed(consul, access, tmp_path):
    with running_redis() as redis, running_cluster(tmp_path, environment=PATIENT) as cluster:
        client = hvac.Client(cluster.standbys()[0].address, cluster.token)
        for engine in ("consul", "database"):
            client.sys.enable_secrets_engine(engine)
        client.secrets.consul.configure_access(consul.address.removeprefix("http://"), access["token"])
        client.secrets.consul.create_or_update_role("app", policies=["readers"], ttl="3s")
        assert client.secrets.consul.read_role("app")["data"]["consul_policies"] == ["readers"]
        assert client.secrets.consul.list_roles()["data"]["keys"] == ["app"]
        client.secrets.database.configure("cache", allowed_roles=["app"], **redis.connection)
        client.secrets.database.create_role("app", "cache", ['["+ping"]'], default_ttl="3s")
        accessor = client.secrets.consul.generate_credentials("app")["data"]["accessor"]
        assert client.secrets.database.generate_credentials("app")["data"]["password"]
        client.adapter.close()
        cluster.kill(cluster.leader())
        wait_until(lambda: accessor not in list_accessors(consul) and not asyncio.run(redis.list_added_users()))


def test_documented_example_runs_as_printed(consul, access, tmp_path):
    (tmp_path / "consul-ca.pem").write_text(consul.ca_pem)
    (tmp_path / "consul-token").write_text(access["token"] + "\r\n")
    steps = read_steps(PROJECT / "docs/reference/engines/consul.md")
    steps = [replace(step, commands=step.commands.replace("8501", str(consul.tls_port))) for step in steps]
    run_on_dev_server(steps, tmp_path)
