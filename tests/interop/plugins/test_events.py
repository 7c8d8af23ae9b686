"""Events reach Vault's CLI and a client like Vault Secrets Operator, and come from plugins built with the Go SDK."""

import json
import select
import subprocess
from contextlib import contextmanager

import pytest
from support.harness.clients.subscriber import format_policy, subscribe
from support.harness.clusters.plugin_server import running_plugin_server
from support.servers.conda import find_program
from support.servers.go_plugins import build_plugin
from support.servers.server import clean_environment

pytestmark = [pytest.mark.interop, pytest.mark.timeout(1200)]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with running_plugin_server("strongroom", tmp_path_factory.mktemp("events")) as server:
        server.write("sys/namespaces/team")
        server.write("team/sys/mounts/secret", type="kv", options={"version": "2"})
        server.write("team/sys/policies/acl/events", policy=format_policy("secret/data/app"))
        server.node = server.cluster.leader()
        yield server


@contextmanager
def running_client(command, token, tmp_path, **variables):
    environment = clean_environment(tmp_path, {"VAULT_TOKEN": token, "CHECKPOINT_DISABLE": "1", **variables})
    with subprocess.Popen(
        command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as client:
        try:
            yield client
        finally:
            client.kill()


def test_vault_cli_receives_filtered_events_of_a_descendant_namespace(server, tmp_path):
    options = ["-namespaces=other", "-namespaces=team", "-filter=data_path == secret/data/app"]
    command = [find_program("vault", "vault"), "events", "subscribe", *options, "kv-v2/data-*"]
    with running_client(command, server.cluster.token, tmp_path, VAULT_ADDR=server.node.address) as client:
        while not select.select([client.stdout], [], [], 0.1)[0]:  # it does not report when it has connected
            for name in ("noise", "app"):
                server.write(f"team/secret/data/{name}", data={"a": "b"})
        data = json.loads(client.stdout.readline())["data"]
    assert (data["namespace"], data["event"]["metadata"]["path"]) == ("team/", "secret/data/app")


@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["json", "protobuf"])
def test_go_client_receives_events_of_permitted_secrets_until_its_token_is_revoked(server, tmp_path, encoding):
    token = server.write("team/auth/token/create", policies=["events"]).body["auth"]["client_token"]
    command = [build_plugin("subscriber"), encoding, server.node.address.removeprefix("http://")]
    with running_client(command, token, tmp_path, VAULT_NAMESPACE="team") as client:
        assert client.stdout.readline() == "connected\n"
        for name in ("hidden", "app"):
            server.write(f"team/secret/data/{name}", data={"a": "b"})
        assert client.stdout.readline() == "team secret/data/app\n"
        server.write("team/auth/token/revoke", token=token)
        assert "permission denied" in client.stdout.readline()


@pytest.mark.slow
async def test_plugin_event_is_delivered_with_its_path_prefixed_by_the_mount(server):
    server.register("secret", "emitter", build_plugin("events"))
    server.write("sys/mounts/emitter", type="emitter")
    async with subscribe(server.node.address, server.cluster.token, "test/*") as subscriber:
        server.write("emitter/a/b")
        data = (await subscriber.receive())["data"]
    assert data["event"]["metadata"].items() >= {"path": "emitter/a/b", "colour": "red"}.items()
    assert (data["event_type"], data["plugin_info"]["plugin"]) == ("test/sent", "emitter")
