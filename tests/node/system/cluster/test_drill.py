"""`sys/drill` and `operator drill` on real clusters over TLS, on both storages."""

import contextlib
import json
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest
from support.harness.clusters.cluster import Cluster, Node, NoResponse
from support.harness.clusters.database_cluster import DatabaseCluster
from support.harness.manual import drop_progress
from support.harness.node import running_node
from support.harness.raft_node import running_raft_node
from support.servers.server import BINARY, clean_environment, free_port, stop

from strongroom_node.cli.commands.drill import POLICY

BALANCER = Path(__file__).parents[4] / "demo" / "balancer.py"
MOUNT = "strongroom-drill/"
NO_GAP_LIMIT = "-max-gap=5m"  # a busy machine decides the gaps


class Stage:
    """Three nodes whose `api_addr` is a TLS listener, and an operator who has only the drill's policy."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.token = ""
        plain_configuration = cluster.configuration

        def configuration(node: Node, *, joins: bool = True) -> str:
            text = plain_configuration(node, joins=joins)
            text = text.replace(f'api_addr      = "{node.address}"', f'api_addr = "{self.address(node)}"')
            for kind in ("postgresql", "mysql"):
                text = text.replace(f'storage "{kind}" {{', f'storage "{kind}" {{\n  node_id = "{node.name}"')
            return text

        cluster.configuration = configuration

    def address(self, node: Node) -> str:
        return f"https://127.0.0.1:{node.tls_port}"

    def request(self, method: str, path: str, body=None):
        """Send a request with the root token, and retry it through elections."""
        responses = []

        def is_served() -> bool:
            with contextlib.suppress(NoResponse):
                responses[:] = [self.cluster.leader().request(method, path, body, self.cluster.token)]
            return bool(responses) and responses[0].status < 500

        self.cluster.wait(is_served, f"{method} {path} is served")
        return responses[0]

    def status(self) -> dict:
        return self.request("GET", "sys/drill").data

    def has_mount(self) -> bool:
        return MOUNT in self.request("GET", "sys/mounts").data

    def skip_cooldown(self) -> None:
        assert self.request("DELETE", "sys/raw/core/drill").status == 204
        self.cluster.wait(lambda: self.status()["ready"], "a drill may start")

    def start_cli(self, address: str, *words: str) -> subprocess.Popen[str]:
        variables = {"VAULT_ADDR": address, "VAULT_TOKEN": self.token, "VAULT_CACERT": f"{self.cluster.folder}/ca.pem"}
        return subprocess.Popen(
            [BINARY, "operator", "drill", *words],
            env=clean_environment(self.cluster.folder, variables),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def run_cli(self, address: str, *words: str) -> tuple[int, str, str]:
        with self.start_cli(address, *words) as process:
            out, err = process.communicate(timeout=150)
        return process.returncode, out, err

    def wait_for_silence(self, node: Node) -> None:
        self.cluster.wait(lambda: "node suspends cluster traffic for a drill" in node.log, f"{node.name} is silent")

    @contextlib.contextmanager
    def run_balancer(self) -> Iterator[str]:
        """Run a round-robin balancer without health checks, which keeps passing requests to a silent node."""
        port = free_port()
        ports = [str(node.tls_port) for node in self.cluster]
        process = subprocess.Popen([sys.executable, BALANCER, f"--listen={port}", *ports])

        def is_listening() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        try:
            self.cluster.wait(is_listening, "the balancer listens")
            yield f"https://127.0.0.1:{port}"
        finally:
            stop(process)


@pytest.fixture(params=["raft", *(pytest.param(name, marks=pytest.mark.sweep) for name in ("postgresql", "mysql"))])
def stage(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Stage]:
    extra = "raw_storage_endpoint = true\nworkers = 0\n"
    if request.param == "raft":
        # Elections after 0.9 to 1.8 s: a busy machine alone must not change the leader.
        cluster = Cluster(tmp_path, extra=extra, tls="optional", environment={"VAULT_RAFT_PERFORMANCE_MULTIPLIER": "3"})
    else:
        url = request.getfixturevalue("postgres" if request.param == "postgresql" else "mariadb").url
        cluster = DatabaseCluster(tmp_path, url, table=f"drill_{uuid4().hex}", extra=extra, tls="optional")
    stage = Stage(cluster)
    try:
        cluster.bootstrap()
        stage.request("PUT", "sys/policies/acl/drill", {"policy": POLICY})
        stage.token = stage.request("POST", "auth/token/create", {"policies": ["drill"]}).body["auth"]["client_token"]
        cluster.wait(lambda: len(stage.status()["api_addresses"]) == 3, "all nodes are known")
        cluster.wait(lambda: stage.status()["ready"], "a drill may start")
        yield stage
    finally:
        cluster.close()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_two_drills_of_each_kind_lose_no_acknowledged_write(stage: Stage):
    with stage.run_balancer() as balancer:
        for words in (["step-down"], ["silence", "-seconds=6"]):
            for uses_balancer in (True, False):
                stage.skip_cooldown()
                leader = stage.cluster.leader()
                address = balancer if uses_balancer else stage.address(leader)
                code, out, err = stage.run_cli(address, *words, NO_GAP_LIMIT, "-yes", "-format=json")
                assert (code, drop_progress(err)) == (0, ""), out
                report = json.loads(out)
                assert report["acknowledged_writes"] > 20
                assert (report["lost_writes"], report["unverified_writes"], report["stale_reads"]) == (0, 0, 0)
                assert report["node"] == leader.name != report["successor"]
                assert (address in report["addresses"]) == (uses_balancer or words == ["step-down"])
                assert not stage.has_mount()
                rejected = stage.request("POST", "sys/drill", {"kind": "step-down"})
                assert rejected.status == 400
                assert "less than a minute ago" in rejected.body["errors"][0]


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("words", [["step-down"], ["silence", "-seconds=6"]], ids=["step-down", "silence"])
def test_drill_completes_and_its_mount_expires_after_the_cli_is_killed(stage: Stage, words: list[str]):
    leader = stage.cluster.leader()
    with stage.start_cli(stage.address(leader), *words, "-yes") as process:
        stage.cluster.wait(stage.has_mount, "the drill has started")
        process.kill()
    stage.cluster.wait(lambda: stage.status()["latest"]["state"] == "completed", "the drill completes")
    assert stage.status()["latest"]["successor"] != leader.name
    stage.cluster.wait(lambda: stage.cluster.health(leader) in {200, 429}, "the drilled node serves again")
    stage.cluster.wait(lambda: not stage.has_mount(), "the mount expires")
    assert stage.status()["ready"]


@pytest.mark.slow
def test_with_a_node_down_both_drill_kinds_are_rejected(stage: Stage):
    leader, standbys = stage.cluster.leader(), stage.cluster.standbys()
    stage.cluster.kill(standbys[0])
    if isinstance(stage.cluster, DatabaseCluster):  # no quorum here: one standby is enough
        assert stage.status()["ready"]
        stage.cluster.kill(standbys[1])
    for kind in ("step-down", "silence"):
        code, _, err = stage.run_cli(stage.address(leader), kind, "-yes")
        assert code == 1
        assert "no failure tolerance" in err
        assert standbys[0].name in err
        assert stage.request("POST", "sys/drill", {"kind": kind}).status == 400
    assert stage.status()["latest"] is None
    assert not stage.has_mount()


@pytest.mark.slow
def test_drill_that_isolates_the_leader_is_aborted_when_another_node_fails(stage: Stage):
    leader, standbys = stage.cluster.leader(), stage.cluster.standbys()
    with stage.start_cli(stage.address(standbys[0]), "silence", "-seconds=30", NO_GAP_LIMIT, "-yes") as process:
        stage.wait_for_silence(leader)
        stage.cluster.wait(lambda: stage.cluster.health(leader) not in {200, 429, None}, "it reports itself unhealthy")
        stage.cluster.kill(standbys[1])
        out, _ = process.communicate(timeout=100)
    assert process.returncode == 1
    assert f"Failed: the drill was aborted: another node failed: {standbys[1].name} at " in out
    assert out.count("Failed:") == 1
    assert not stage.has_mount()


@pytest.mark.slow
def test_sigint_to_the_cli_removes_the_drill_mount_and_a_leader_isolated_by_a_drill_can_be_stopped(stage: Stage):
    leader, standbys = stage.cluster.leader(), stage.cluster.standbys()
    with stage.start_cli(stage.address(standbys[0]), "silence", "-seconds=30", "-yes") as process:
        stage.wait_for_silence(leader)
        assert stage.cluster.stop(leader) == 0
        stage.cluster.leader()
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=100)
    assert process.returncode == 130
    assert not stage.has_mount()


async def test_a_server_without_a_cluster_rejects_drills():
    async with running_node() as node:
        assert "this server is not clustered" in str(await node.expect_error("update", "sys/drill", kind="step-down"))


async def test_a_drill_needs_sudo():
    async with running_node() as node:
        await node.policy("drill", 'path "sys/drill" { capabilities = ["read", "update", "delete"] }')
        token = await node.token("drill")
        for operation in ("read", "update", "delete"):
            assert "permission denied" in str(await node.expect_error(operation, "sys/drill", token))


@pytest.mark.guarantee(label="G56")
@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({}, '"kind" must be'),
        ({"kind": "kill"}, '"kind" must be'),
        ({"kind": "silence", "seconds": 0}, "between 1 and 30"),
        ({"kind": "silence", "seconds": 31}, "between 1 and 30"),
        ({"kind": "step-down", "seconds": 4}, 'only to the kind "silence"'),
    ],
)
async def test_invalid_drill_request_is_rejected_with_the_field_name(body, message):
    async with running_node() as node:
        assert message in str(await node.expect_error("update", "sys/drill", **body))


@pytest.mark.integration
async def test_a_single_raft_node_has_no_failure_tolerance(tmp_path: Path):
    async with running_raft_node(tmp_path) as node:
        assert "no failure tolerance" in str(await node.expect_error("update", "sys/drill", kind="silence"))
        assert MOUNT not in (await node.request("read", "sys/mounts")).data
