"""Go plugins in a namespace of three nodes with TLS, through crashes, failovers, sealing and a restore."""

import http.client
import itertools
import json
import os
import signal
import threading
from contextlib import contextmanager, suppress

import pytest
from support.fakes.plugin import install_script
from support.harness.clusters.cluster import STATIC_SEAL, Reply
from support.harness.clusters.kv_cluster import KVCluster
from support.harness.clusters.plugin_server import format_plugin_settings, install_plugin
from support.harness.plugins import list_plugin_processes
from support.servers.go_plugins import build_plugin

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(1200)]


class PluginCluster(KVCluster):
    """Each node has its own plugin directory, which identifies its plugin processes."""

    def add(self):
        node = super().add()
        node.extra += format_plugin_settings(node.folder / "plugins")
        return node

    def request(self, node, method, path, **body):
        """Send a request over TLS, in the namespace."""
        tls = self.create_tls_context()
        connection = http.client.HTTPSConnection("localhost", node.tls_port, timeout=90, context=tls)
        try:
            headers = {"X-Vault-Token": self.token, "X-Vault-Namespace": "team"}
            connection.request(method, f"/v1/{path}", json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            return Reply(response.status, {}, response.read())
        finally:
            connection.close()

    def call(self, method, path, **body):
        """Send a request through a standby until it succeeds."""
        replies = []

        def send():
            replies.append(self.request(self.standbys()[0], method, path, **body))
            return replies[-1].status < 300

        self.eventually(send, f"{method} {path} succeeds")
        return replies[-1]

    def register_plugin(self, kind, name, binary):
        for node in self:
            fields = install_plugin(node.folder / "plugins", binary)
        self.root(
            self.leader(), "POST", f"sys/plugins/catalog/{kind}/{name}", fields | {"allowed_namespaces": ["team"]}
        )

    def mount_plugin(self, name, binary):
        self.register_plugin("secret", name, binary)
        self.call("POST", f"sys/mounts/{name}", type=name)

    def list_processes(self, node):
        return list_plugin_processes(node.folder / "plugins")

    def wait_for_no_process(self, *nodes):
        self.wait(lambda: not any(map(self.list_processes, nodes)), "no plugin process is left")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    binary = build_plugin("secrets")
    cluster = PluginCluster(tmp_path_factory.mktemp("cluster"), seal=STATIC_SEAL, tls="optional")
    try:
        cluster.bootstrap()
        cluster.root(cluster.leader(), "POST", "sys/namespaces/team")
        cluster.mount_plugin("engine", binary)
        yield cluster
    finally:
        cluster.close()
    cluster.wait_for_no_process(*cluster)


@contextmanager
def checking_acknowledged_leases(cluster, prefix):
    """Create leases, each with a storage write, before, during and after the block. Then check that none is lost."""
    leases, is_done = {}, threading.Event()

    def create_leases():
        for number, node in enumerate(itertools.cycle(cluster)):
            if is_done.wait(0.01):
                return
            with suppress(OSError, http.client.HTTPException):
                if (reply := cluster.request(node, "GET", f"engine/creds/{prefix}/{number}")).status == 200:
                    leases[str(number)] = reply.body["lease_id"]

    def wait_for_more():
        count = len(leases)
        cluster.wait(lambda: len(leases) >= count + 10, "more leases are created")

    thread = threading.Thread(target=create_leases)
    thread.start()
    try:
        wait_for_more()
        yield
        wait_for_more()
    finally:
        is_done.set()
        thread.join()
    assert leases.keys() <= set(cluster.call("LIST", f"engine/items/accounts/{prefix}").data["keys"])
    assert {f"{name}/" for name in leases} <= set(
        cluster.call("LIST", f"sys/leases/lookup/engine/creds/{prefix}").data["keys"]
    )
    name, lease_id = next(iter(leases.items()))
    cluster.call("POST", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert name not in cluster.call("LIST", f"engine/items/accounts/{prefix}").data["keys"]
    cluster.wait_for_no_process(*cluster.standbys())


def test_standby_forwards_help_and_openapi_and_runs_no_plugin(cluster):
    assert "A test engine." in cluster.call("GET", "engine/?help=1").body["help"]
    assert "/engine/creds/{name}" in cluster.call("GET", "sys/internal/specs/openapi?mount=engine/").body["paths"]
    cluster.wait_for_no_process(*cluster.standbys())


def test_killing_the_plugin_loses_no_data(cluster):
    with checking_acknowledged_leases(cluster, "plugin"):
        pid = cluster.call("GET", "engine/process").data["pid"]
        os.kill(pid, signal.SIGKILL)
    assert pid not in cluster.list_processes(cluster.leader())


def test_killing_the_leader_loses_no_data_and_leaves_no_plugin_process(cluster):
    with checking_acknowledged_leases(cluster, "leader"):
        leader = cluster.leader()
        assert cluster.list_processes(leader)
        cluster.kill(leader)
        cluster.wait_for_no_process(leader)
        cluster.start(leader)
        cluster.unseal(leader)


def test_sealing_the_leader_loses_no_data_and_leaves_no_plugin_process(cluster):
    with checking_acknowledged_leases(cluster, "seal"):
        leader = cluster.leader()
        cluster.root(leader, "POST", "sys/seal")
        cluster.wait_for_no_process(leader)
        cluster.stop(leader)
        cluster.start(leader)
        cluster.unseal(leader)


def test_database_plugin_keeps_its_leases_when_it_or_the_leader_is_killed(cluster, tmp_path):
    file, leases = tmp_path / "users.json", {}
    file.write_text(json.dumps({"root": {"password": "initial"}}))
    cluster.register_plugin("database", "file", build_plugin("database"))
    cluster.call("POST", "sys/mounts/database", type="database")
    settings = {"plugin_name": "file", "file": str(file), "username": "root", "password": "initial"}
    cluster.call("POST", "database/config/one", allowed_roles="*", **settings)
    cluster.call("POST", "database/rotate-root/one")
    cluster.call("POST", "database/roles/web", db_name="one", renew_statements="renew", default_ttl="1h")

    def create_user():
        """Return the ID of the process that created the user, which must belong to the leader."""
        lease = cluster.call("GET", "database/creds/web")
        leases[lease.data["username"]] = lease.body["lease_id"]
        user = json.loads(file.read_text())[lease.data["username"]]
        assert user["password"] == lease.data["password"]
        assert user["process_id"] in cluster.list_processes(cluster.leader())
        cluster.wait_for_no_process(*cluster.standbys())
        return user["process_id"]

    pids = [create_user()]
    os.kill(pids[0], signal.SIGKILL)
    pids.append(create_user())
    leader = cluster.leader()
    cluster.kill(leader)
    cluster.wait_for_no_process(leader)
    cluster.start(leader)
    cluster.unseal(leader)
    pids.append(create_user())
    assert len(set(pids)) == len(leases) == 3

    for username, lease_id in leases.items():
        cluster.call("POST", "sys/leases/renew", lease_id=lease_id)
        assert json.loads(file.read_text())[username]["statements"] == ["renew"]
        cluster.call("POST", "sys/leases/revoke", lease_id=lease_id, sync=True)
    assert json.loads(file.read_text()).keys() == {"root"}
    cluster.call("DELETE", "sys/mounts/database")
    cluster.wait(lambda: not any(set(pids) & set(cluster.list_processes(node)) for node in cluster), "it has ended")


def test_snapshot_restore_restarts_the_plugin_process_and_keeps_its_records_and_leases(cluster):
    lease_id = cluster.call("GET", "engine/creds/restored").body["lease_id"]
    revoked_id = cluster.call("GET", "engine/creds/revoked").body["lease_id"]
    snapshot = cluster.root(cluster.leader(), "GET", "sys/storage/raft/snapshot").raw
    cluster.call("POST", "engine/items/accounts/restored", value="changed")
    cluster.call("POST", "sys/leases/revoke", lease_id=revoked_id, sync=True)
    pid = cluster.call("GET", "engine/process").data["pid"]
    cluster.root(cluster.leader(), "POST", "sys/storage/raft/snapshot", snapshot, seconds=120)
    assert cluster.call("GET", "engine/items/accounts/restored").data == {"value": "changed"}
    assert cluster.call("POST", "sys/leases/renew", lease_id=lease_id).body["lease_duration"] == 600
    assert cluster.request(cluster.leader(), "GET", "engine/items/accounts/revoked").status == 404
    cluster.wait(lambda: not any(pid in cluster.list_processes(node) for node in cluster), "the old plugin has ended")


def test_plugin_of_a_deposed_leader_cannot_write(cluster, tmp_path):
    acknowledged = tmp_path / "acknowledged"
    cluster.call("POST", "engine/background", value=str(acknowledged))
    cluster.wait(acknowledged.read_text, "the plugin writes")
    deposed = cluster.leader()
    cluster.pause(deposed)
    try:
        others = [node for node in cluster if node is not deposed]
        cluster.wait(lambda: 200 in map(cluster.health, others), "another node is active")
        leader = next(node for node in others if cluster.health(node) == 200)
        cluster.eventually(lambda: cluster.request(leader, "GET", "engine/items/counter").status == 200, "it serves")
        counter = cluster.request(leader, "GET", "engine/items/counter").data
    finally:
        cluster.resume(deposed)
    cluster.wait_for_no_process(deposed)
    assert cluster.call("GET", "engine/items/counter").data == counter
    assert int(acknowledged.read_text().split()[-1]) <= int(counter["value"])


@pytest.mark.parametrize(
    ("name", "script", "error"),
    [
        ("hanging", "exec sleep 600", "the process did not start within 30 s"),
        ("flooding", "exec yes flood >&2", "the process did not start within 30 s"),
        ("garbage", "exec cat /dev/urandom", "is not a Vault plugin handshake"),
        ("modified", "", "checksums did not match"),
    ],
)
def test_broken_plugin_fails_only_its_own_mount(cluster, tmp_path, name, script, error):
    trigger = tmp_path / "broken"
    install_script(
        tmp_path, f"#!/bin/sh\nif [ -e {trigger} ]; then {script or ':'}; fi\nexec {build_plugin('secrets')}\n", name
    )
    cluster.mount_plugin(name, tmp_path / name)
    cluster.call("POST", f"{name}/items/a", value="kept")
    leader = cluster.leader()
    file = leader.folder / "plugins" / name
    original = file.read_text()
    trigger.touch()
    file.write_text(original + ("" if script else "\n"))
    log_size = len(leader.log)
    assert cluster.request(leader, "GET", f"{name}/result/panic").status == 500

    replies = []
    thread = threading.Thread(target=lambda: replies.append(cluster.request(leader, "GET", f"{name}/items/a")))
    thread.start()
    cluster.call("POST", "engine/items/unaffected", value=name)
    leader.put("unaffected", value=name)
    thread.join()
    assert replies[0].status == 503
    assert f'plugin "{name}" is unavailable' in replies[0].errors
    assert error in replies[0].errors
    assert "panic: asked to" in leader.log[log_size:]
    assert len(leader.log) - log_size < 1 << 20

    trigger.unlink()
    file.write_text(original)
    assert cluster.call("GET", f"{name}/items/a").data == {"value": "kept"}
    cluster.call("DELETE", f"sys/mounts/{name}")
