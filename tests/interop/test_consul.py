"""Service registration and the HA lock against a real Consul agent, which also checks our fake."""

import base64
import secrets
import time

import pytest
from support.fakes.consul import FakeConsul
from support.fakes.vault import running_fake
from support.harness.clusters.cluster import STATIC_SEAL
from support.harness.clusters.database_cluster import running_database_cluster
from support.servers.conda import find_program
from support.servers.databases.postgres import running_postgres
from support.servers.real_services import ADMIN_TOKEN, Consul, request_json, running_consul, running_program, wait_until
from support.servers.server import free_port

from strongroom_node.registration.registry import PublishFailed, ServiceEndpoint, ServiceState, create_registration

pytestmark = pytest.mark.interop

ACTIVE = ServiceState(is_active=True, is_sealed=False, is_initialized=True)
PLACE = ServiceEndpoint("one.example.com", 443, "1.21.0+strongroom")
SERVICE_ID = "{}:one.example.com:443"


@pytest.fixture(scope="module")
def consul():
    with running_consul() as running:
        yield running


@pytest.fixture(params=["real", "fake"])
def either_consul(request):
    if request.param == "real":
        yield request.getfixturevalue("consul")
        return
    with running_fake(vault=FakeConsul(now=time.monotonic, token=ADMIN_TOKEN)) as fake:
        yield Consul(fake.address)


@pytest.fixture
def name():
    return f"vault-{secrets.token_hex(4)}"


def list_passing(consul, name, tag):
    return [entry["Service"] for entry in consul.call("GET", f"health/service/{name}?passing&tag={tag}")[1]]


async def test_service_registration_works_over_a_unix_socket_with_a_token_file(consul, name, tmp_path):
    rules = f'service "{name}" {{ policy = "write" }}'
    assert consul.call("PUT", "acl/policy", {"Name": name, "Rules": rules})[0] == 200
    token_file = tmp_path / "token"
    token_file.touch()
    settings = {"address": f"unix://{consul.unix_socket}", "service": name, "service_address": ""}
    registration = create_registration("consul", settings, PLACE, {"CONSUL_HTTP_TOKEN_FILE": str(token_file)})
    with pytest.raises(PublishFailed, match="403"):
        await registration.publish(ACTIVE)
    token_file.write_text(consul.call("PUT", "acl/token", {"Policies": [{"Name": name}]})[1]["SecretID"] + "\n")
    await registration.publish(ACTIVE)
    (service,) = wait_until(lambda: list_passing(consul, name, "active"))
    assert (service["Address"], service["Port"], service["Meta"]) == ("", 443, {"version": PLACE.version})
    await registration.publish(ServiceState(is_initialized=True))
    wait_until(lambda: not list_passing(consul, name, "initialized"))
    await registration.deregister()
    wait_until(lambda: not consul.call("GET", f"catalog/service/{name}")[1])


async def test_service_is_registered_again_after_it_is_deregistered_from_the_consul_agent(either_consul, name):
    settings = {"address": either_consul.address, "token": ADMIN_TOKEN, "service": name}
    registration = create_registration("consul", settings, PLACE, {})
    await registration.publish(ACTIVE)
    assert either_consul.call("PUT", f"agent/service/deregister/{SERVICE_ID.format(name)}")[0] == 200
    with pytest.raises(PublishFailed, match="status 500"):
        await registration.publish(ACTIVE)
    await registration.publish(ACTIVE)
    await registration.deregister()


def test_real_and_fake_consul_have_the_same_session_and_lock_behavior(either_consul, name):
    call, key = either_consul.call, f"kv/{name}/lock"

    def read():
        (entry,) = call("GET", key)[1]
        return entry.get("Session"), entry["Flags"], entry["LockIndex"]

    one, two = (call("PUT", "session/create", {"TTL": "10s", "LockDelay": "1ms"})[1]["ID"] for _ in range(2))
    assert call("PUT", "session/create", {"TTL": "9s"})[0] == 500
    assert call("GET", key)[0] == 404
    assert call("PUT", f"{key}?acquire={one}&flags=7", "value") == (200, True)
    assert call("PUT", f"{key}?acquire={two}") == (200, False)
    assert call("PUT", f"{key}?release={two}") == (200, False)
    assert read() == (one, 7, 1)
    assert base64.b64decode(call("GET", key)[1][0]["Value"]) == b'"value"'
    assert call("PUT", f"{key}?release={one}") == (200, True)
    assert read() == (None, 0, 1), "a release overwrites the flags"
    assert call("GET", key)[1][0]["Value"] is None
    assert call("PUT", f"{key}?acquire={two}&flags=7") == (200, True)
    assert call("PUT", f"session/destroy/{two}") == (200, True)
    assert read() == (None, 7, 2), "the end of a session keeps them"
    assert (call("PUT", f"session/renew/{one}")[0], call("PUT", f"session/renew/{two}")[0]) == (200, 404)
    wait_until(lambda: call("PUT", f"{key}?acquire={one}") == (200, True))
    assert call("PUT", f"{key}?acquire={two}")[0] == 500


def lead_with_vault(home, stanza):
    """Start a new Vault with an `ha_storage` stanza, wait until it is active, and stop it."""
    home.mkdir()
    port = free_port()
    address = f"http://127.0.0.1:{port}"
    (home / "vault.hcl").write_text(f"""
        storage "inmem" {{}}
        listener "tcp" {{
          address         = "127.0.0.1:{port}"
          cluster_address = "127.0.0.1:{free_port()}"
          tls_disable     = true
        }}
        api_addr      = "{address}"
        disable_mlock = true
        {stanza}""")
    command = [find_program("vault", "vault"), "server", "-config=vault.hcl"]
    with running_program(command, home, lambda: request_json("GET", f"{address}/v1/sys/health")):
        init = request_json("PUT", f"{address}/v1/sys/init", {"secret_shares": 1, "secret_threshold": 1})[1]
        request_json("PUT", f"{address}/v1/sys/unseal", {"key": init["keys"][0]})
        wait_until(lambda: request_json("GET", f"{address}/v1/sys/leader")[1].get("is_self"))


def test_consul_lock_passes_from_vault_to_strongroom_and_back(consul, name, tmp_path):
    agent = f'address = "{consul.address.removeprefix("http://")}"\ntoken = "{ADMIN_TOKEN}"\nservice = "{name}"'
    lock = f'ha_storage "consul" {{\n{agent}\npath = "{name}/"\n}}\n'
    stanzas = f'{lock}service_registration "consul" {{\n{agent}\n}}\n'.replace("{", "{{").replace("}", "}}")

    def is_published(node):
        (key,) = consul.call("GET", f"kv/{name}/core/lock")[1]
        holds_lock = key.get("Session") and str(node.port).encode() in base64.b64decode(key["Value"] or "")
        return holds_lock and [service["Port"] for service in list_passing(consul, name, "active")] == [node.port]

    lead_with_vault(tmp_path / "before", lock)
    with (
        running_postgres() as server,
        running_database_cluster(tmp_path, server.url, 3, seal=STATIC_SEAL + stanzas) as cluster,
    ):
        first = cluster.leader()
        wait_until(lambda: is_published(first) and len(list_passing(consul, name, "standby")) == 2)
        while (second := cluster.leader()) is first:  # a busy machine may take too long to take over
            assert first.request("PUT", "sys/step-down", token=cluster.token).status in {204, 503}
        wait_until(lambda: is_published(second))
    lead_with_vault(tmp_path / "after", lock)
