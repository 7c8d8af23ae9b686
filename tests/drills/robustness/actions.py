"""The operator actions of a schedule, as the manual describes them. Failed requests are retried."""

import json
import os
import re
import signal
import subprocess
import time
from contextlib import closing
from functools import partial
from pathlib import Path

from drills.history import Violation
from drills.robustness.endpoints import KeepAliveEndpoint
from drills.robustness.model import Rewind, Span
from drills.robustness.site import DEADLINE_SECONDS, RAFT, Site
from drills.robustness.traffic import TRANSIT_KEY, Credential, Traffic
from drills.upgrades import SCHEDULE
from support.harness.clusters.cluster import STATIC_SEAL, Node
from support.servers.server import BINARY, clean_environment

from strongroom_cluster.formats import LATEST_FORMAT

FENCED_STATUS = 530
DETECTION_SECONDS = 8.0  # the deadline of a sync, and an echo
BACKLOG_TOKENS = 1100  # at 60 KiB each, a replay that reused no page would take a store above the model's limit


class Actions:
    """Has one method for each kind of action. Its argument is a node without an outage."""

    def __init__(self, site: Site, traffic: Traffic) -> None:
        self._site = site
        self._traffic = traffic
        self._record = traffic.record
        self._initial_binary = site.binary
        self._snapshot = (b"", Span(0))
        self._credentials: list[Credential] = []
        self._backup_flags: list[str] = []
        self._archived_index = 0

    def configure_backups(self) -> None:
        fields = {"storage_type": "local", "path_prefix": str(self._site.bucket), "local_max_space": 1 << 30}
        # With a long interval, a failed snapshot is retried after five minutes, and the archive may wait for it.
        timing = {"interval": "1m", "retain": 2, "archive_log": True, "archive_interval": 1}
        self._site.call("POST", SCHEDULE.format("config"), fields | timing)

    def run_step_down(self, _node: Node) -> None:
        self._site.call("PUT", "sys/step-down")

    def run_stop_safe_node(self, _node: Node) -> None:
        """Stop a working node if it is reported as safe to stop during an outage, preferably the active one."""
        site = self._site
        self._traffic.wait_until_served(DETECTION_SECONDS)
        leader = site.leader()
        safe = self._list_safe_nodes()
        for node in sorted(safe, key=lambda node: node is not leader)[:1]:
            self._restart(node)

    def run_restart_safe_nodes(self, _node: Node) -> None:
        """Restart each node as soon as it is reported as safe to stop."""
        for node in self._site:
            self._site.wait(lambda node=node: node in self._list_safe_nodes(), f"{node.name} is safe to stop")
            self._restart(node)

    def _list_safe_nodes(self) -> list[Node]:
        reports = self._site.call("GET", "sys/ha-status").body["nodes"]
        names = {report["node_id"] for report in reports if report["safe_to_stop"]}
        return [node for node in self._site.available if node.name in names]

    def _restart(self, node: Node) -> None:
        """Require service while a node is stopped, even if the model knows of no healthy majority."""
        self._site.stop(node)
        self._traffic.wait_until_served()
        self._site.start(node)

    def run_rotate_keys(self, _node: Node) -> None:
        self._site.call("PUT", "sys/rotate")
        self._site.call("POST", f"transit/keys/{TRANSIT_KEY}/rotate")

    def run_rekey(self, _node: Node) -> None:
        body = {"secret_shares": 1, "secret_threshold": 1}
        self._site.wait(lambda: self._run_ceremony("sys/rekey", body), "the rekey is complete")

    def run_change_seal(self, _node: Node) -> None:
        site = self._site
        new_seal = STATIC_SEAL.format(key=os.urandom(32).hex()).replace("k1", os.urandom(4).hex())
        site.seal = site.seal.replace("}", '  disabled = "true"\n}') + new_seal
        self._reload_all()
        site.wait(lambda: self._run_ceremony("sys/seal-change", {}), "the seal is changed")
        site.wait_until_serving()  # every node has applied the change
        site.seal = new_seal
        self._reload_all()

    def run_add_node(self, node: Node) -> None:
        """Add the spare as a fourth voter, and then remove `node`, which becomes the spare."""
        site = self._site
        site.nodes[site.spare.name] = site.spare
        site.start(site.spare)
        site.wait_until_serving()
        site.balancer.replace_node(node, site.spare)
        self._retire(node)
        site.wipe(node)
        site.spare = site.nodes.pop(node.name)

    def _retire(self, node: Node) -> None:
        self._remove_peer(node)
        self._site.stop(node)

    def _remove_peer(self, node: Node) -> None:
        site = self._site
        body = {"server_id": node.name}
        site.wait(
            lambda: node.name not in site.servers() or site.call_once("POST", f"{RAFT}/remove-peer", body),
            f"{node.name} is removed",
        )

    def run_replace_node(self, node: Node) -> None:
        self._replace_disks([node])

    def run_change_addresses(self, _node: Node) -> None:
        """Restart each node in turn at a new IP address. The load balancer learns it only from DNS."""
        site = self._site
        for node in site:
            site.stop(node)
            site.change_address(node)
            site.start(node)
            site.wait_until_serving()
            site.wait(partial(site.balancer.has_address, node), f"the load balancer has the new address of {node.name}")
            self._traffic.wait_until_served()

    def run_save_snapshot(self, _node: Node) -> None:
        self._credentials = self._traffic.create_credentials()
        started_at = time.monotonic()
        archive = self._site.call("GET", f"{RAFT}/snapshot").raw
        self._snapshot = (archive, Span(started_at, time.monotonic()))

    def run_restore(self, _node: Node) -> None:
        """Revoke credentials that the snapshot has, and restore it."""
        archive, span = self._snapshot
        self._traffic.revoke_credentials(self._credentials)
        with self._traffic.paused():
            self._site.call("POST", f"{RAFT}/snapshot", archive)
            rewind = Rewind(span.started_at, time.monotonic(), span.ended_at, keeps_revocations=True)
            self._record.rewinds.append(rewind)

    def run_peers_json(self, survivor: Node) -> None:
        """Lose two nodes, and recover the third. The lost nodes return with their data, and then join again empty."""
        site = self._site
        lost = [node for node in site if node is not survivor]
        keeps_until = time.monotonic()
        site.wait_until_serving()  # after a linearizable read, the survivor has all earlier writes
        site.lost = {node.name for node in lost}
        for node in lost:
            site.kill(node)
            site.balancer.block_clients(node)
        site.stop(survivor)
        with self._traffic.paused():
            peers = [{"id": survivor.name, "address": f"{survivor.host}:{survivor.relay_port}"}]
            (survivor.data / "peers.json").write_text(json.dumps(peers))
            self._record.rewinds.append(Rewind(keeps_until, time.monotonic()))
            site.start(survivor)
        self._traffic.wait_until_served()
        site.start_together(lost)
        site.wait(lambda: all(site.health(node) == FENCED_STATUS for node in lost), "the lost nodes are fenced")
        site.lost = set()
        for node in lost:
            site.balancer.admit_clients(node)
        self._traffic.wait_until_served()
        self._replace_disks(lost)

    def run_backlog(self, _node: Node) -> None:
        """Follow a replica check with many entries, which the nodes replay after a power failure."""
        site = self._site
        site.compare_replicas()
        client = KeepAliveEndpoint.create("backlog", site.leader())

        def create_token() -> bool:
            return self._traffic.send(client, "POST", "auth/token/create", {"policies": ["default"]})[0].status == 200

        with closing(client):
            for _ in range(BACKLOG_TOKENS):
                site.wait(create_token, "a token is created")

    def run_blackout(self, _node: Node) -> None:
        """Cut the power of all nodes during the traffic, and start them. Nothing may be lost."""
        nodes = list(self._site)
        self._site.cut_power(nodes)
        self._site.start_together(nodes)

    def run_await_archive(self, _node: Node) -> None:
        """Wait until the backup is reported to have all earlier writes."""
        site = self._site
        self._archived_index = site.call("POST", "sys/drill/recovery/marker").data["index"]

        def read_command() -> str:
            status = site.call_once("GET", SCHEDULE.format("status")).data
            return status["archived_index"] >= self._archived_index and status["recovery_command"]

        self._backup_flags = re.findall(r"-backup=\S+", site.wait(read_command, "the log is archived"))

    def run_recover(self, node: Node) -> None:
        """Destroy all nodes, and recover the cluster from its log archive."""
        site = self._site
        self._destroy_cluster()
        flags = [f"-config={node.folder}/server.hcl", f"-from={site.bucket}", *self._backup_flags]
        command = [BINARY, "operator", "recover", *flags, "-yes", "-format=json"]
        environment = clean_environment(node.folder)
        result = subprocess.run(
            command, env=environment, capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False
        )
        (site.folder / "recover.log").write_text(result.stdout + result.stderr)
        if result.returncode:
            raise Violation(f"the recovery failed: {result.stderr}")
        index = json.loads(result.stdout)["recovered"]["index"]
        if index < self._archived_index:
            raise Violation(f"the recovery ends at index {index}, but {self._archived_index} was archived")
        with self._traffic.paused():
            self._record.rewinds.append(Rewind(self._record.find_time_covered_by(index), time.monotonic()))
        site.start_together(list(site))
        site.call("POST", "sys/takeover/activate")

    def _destroy_cluster(self) -> None:
        for node in self._site:
            self._site.kill(node)
        for node in self._site:
            self._site.wipe(node)

    def run_upgrade(self, node: Node) -> None:
        """Upgrade all nodes but one, so that the next round's faults hit a cluster of two versions."""
        self._replace_version([each for each in self._site if each is not node], BINARY)

    def run_rollback(self, _node: Node) -> None:
        self._replace_version(list(self._site), BINARY)
        self._replace_version(list(self._site), self._initial_binary)

    def run_complete_upgrade(self, _node: Node) -> None:
        site = self._site
        self._replace_version(list(site), BINARY)
        site.binary = BINARY
        site.call("POST", "sys/storage/finalize-upgrade")
        site.wait(lambda: site.format() == LATEST_FORMAT, "the format is raised")

    def _replace_version(self, nodes: list[Node], binary: Path) -> None:
        site = self._site
        for node in nodes:
            if (node.binary or site.binary) != binary:
                site.stop(node)
                node.binary = binary
                site.start(node)
                site.wait_until_serving()

    def _replace_disks(self, nodes: list[Node]) -> None:
        for node in nodes:
            self._site.kill(node)
            self._site.wipe(node)
        self._site.start_together(nodes)

    def _reload_all(self) -> None:
        site = self._site
        for node in site:
            (node.folder / "next.hcl").write_text(site.configuration(node) + site.extra + node.extra)
            (node.folder / "next.hcl").replace(node.folder / "server.hcl")
            os.kill(node.pid, signal.SIGHUP)

    def _run_ceremony(self, path: str, body: object) -> bool:
        site = self._site
        status = site.call_once("GET", f"{path}/init").body
        nonce = status.get("data", status).get("nonce")
        if not nonce:
            status = site.call_once("PUT", f"{path}/init", body).body
            nonce = status.get("data", status)["nonce"]
        status = site.call_once("PUT", f"{path}/update", {"key": site.recovery_shares[0], "nonce": nonce}).body
        return status.get("data", status)["complete"]
