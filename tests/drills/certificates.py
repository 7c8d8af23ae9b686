"""PKI drill: every acknowledged certificate is stored, and every acknowledged revocation is on the CRL."""

import asyncio
import time
import urllib.request
from dataclasses import dataclass, field

from cryptography import x509
from drills.load import RETRY_INTERVAL_SECONDS, Connection
from drills.stage import REST_SECONDS, Drill
from support.harness.clusters.cluster import Cluster, Node

CLIENTS = 32
PAGE = 1000


@dataclass
class ClientResults:
    """The serial numbers of acknowledged requests."""

    issued: set[str] = field(default_factory=set)
    revoked: set[str] = field(default_factory=set)
    times: list[tuple[float, float]] = field(default_factory=list)
    """The start and end time of each acknowledged request."""
    is_stopping: bool = False


def prepare(cluster: Cluster) -> None:
    """Create a root CA and a role."""
    leader = cluster.leader()
    for path, fields in (
        ("sys/mounts/pki", {"type": "pki"}),
        ("pki/root/generate/internal", {"common_name": "R", "key_type": "ec", "ttl": "700h"}),
        ("pki/roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"}),
    ):
        cluster.root(leader, "POST", path, fields)


async def run_client(node: Node, token: str, results: ClientResults) -> None:
    """Issue certificates, and revoke every second one."""
    connection = Connection(node, token)
    serial = ""
    while not results.is_stopping:
        began = time.monotonic()
        path, body = ("revoke", {"serial_number": serial}) if serial else ("issue/r", {"common_name": "a.test"})
        try:
            status, response_body = await connection.request("POST", f"pki/{path}", body)
        except OSError, TimeoutError, ValueError:
            status = 0
        if status != 200:
            await asyncio.sleep(RETRY_INTERVAL_SECONDS)
            continue
        results.times.append((began, time.monotonic()))
        if serial:
            results.revoked.add(serial)
            serial = ""
        else:
            issued_serial = response_body["data"]["serial_number"]  # type: ignore[index]  # that is its shape
            results.issued.add(issued_serial)
            serial = issued_serial if len(results.issued) % 2 else ""
    connection.close()


def list_stored_serials(cluster: Cluster, node: Node) -> set[str]:
    serials: set[str] = set()
    after = ""
    while True:
        response = cluster.root(node, "GET", f"pki/certs?list=true&limit={PAGE}&after={after}")
        page = response.data["keys"]
        serials |= set(page)
        if len(page) < PAGE:
            return serials
        after = page[-1]


def fetch_crl_serials(node: Node) -> set[int]:
    with urllib.request.urlopen(f"{node.address}/v1/pki/crl", timeout=60) as response:
        return {entry.serial_number for entry in x509.load_der_x509_crl(response.read())}


async def kill_issuer(drill: Drill) -> None:
    """Kill and restart the active node while clients issue and revoke certificates."""
    cluster, results, gaps = drill.cluster, ClientResults(), []
    await asyncio.to_thread(prepare, cluster)
    nodes = list(cluster)
    clients = [asyncio.create_task(run_client(nodes[n % len(nodes)], cluster.token, results)) for n in range(CLIENTS)]
    for number in range(drill.times):
        await asyncio.sleep(REST_SECONDS)
        leader = await drill.leader()
        killed = time.monotonic()
        cluster.kill(leader)
        await drill.wait(lambda killed=killed: any(began > killed for began, _ in results.times), "a request succeeds")
        gaps.append(min(ended for began, ended in results.times if began > killed) - killed)
        drill.log(f"{number + 1}/{drill.times}: {leader.name}, {gaps[-1] * 1000:.0f} ms")
        await drill.start(leader)
        await drill.wait_until_serving(leader)
    results.is_stopping = True
    await asyncio.gather(*clients)
    for node in nodes:
        missing = results.issued - await asyncio.to_thread(list_stored_serials, cluster, node)
        crl_serials = await asyncio.to_thread(fetch_crl_serials, node)
        unlisted = {serial for serial in results.revoked if int(serial.replace(":", ""), 16) not in crl_serials}
        if missing or unlisted:
            raise AssertionError(f"{node.name}: {len(missing)} certificates are missing, {len(unlisted)} revocations")
    drill.report.add_durations("kill to acknowledged request", gaps)
    drill.report.figures |= {
        "certificates": len(results.issued),
        "revocations": len(results.revoked),
        "acknowledged ones missing": 0,
    }
