"""A drill of certificates: what was acknowledged is in the inventory, and what was revoked on the next list."""

import asyncio
import time
import urllib.request
from dataclasses import dataclass, field

from cryptography import x509
from drills.load import REFUSED_PAUSE_SECONDS, Connection
from drills.stage import REST_SECONDS, Drill
from support.harness.clusters.cluster import Cluster, Node

CLIENTS = 32
PAGE = 1000


@dataclass
class Seen:
    """Serial numbers that clients were told of."""

    issued: set[str] = field(default_factory=set)
    revoked: set[str] = field(default_factory=set)
    times: list[tuple[float, float]] = field(default_factory=list)
    """When each acknowledged request began and ended."""
    is_ending: bool = False


def prepare(cluster: Cluster) -> None:
    """Make an authority with a role."""
    leader = cluster.leader()
    for path, fields in (
        ("sys/mounts/pki", {"type": "pki"}),
        ("pki/root/generate/internal", {"common_name": "R", "key_type": "ec", "ttl": "700h"}),
        ("pki/roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"}),
    ):
        cluster.root(leader, "POST", path, fields)


async def use(node: Node, token: str, seen: Seen) -> None:
    """Issue certificates, and revoke every second one."""
    connection = Connection(node, token)
    serial = ""
    while not seen.is_ending:
        began = time.monotonic()
        path, body = ("revoke", {"serial_number": serial}) if serial else ("issue/r", {"common_name": "a.test"})
        try:
            status, told = await connection.request("POST", f"pki/{path}", body)
        except (OSError, TimeoutError, ValueError):
            status = 0
        if status != 200:
            await asyncio.sleep(REFUSED_PAUSE_SECONDS)
            continue
        seen.times.append((began, time.monotonic()))
        if serial:
            seen.revoked.add(serial)
            serial = ""
        else:
            made = told["data"]["serial_number"]  # type: ignore[index]  # that is its shape
            seen.issued.add(made)
            serial = made if len(seen.issued) % 2 else ""
    connection.close()


def stored(cluster: Cluster, node: Node) -> set[str]:
    """The serial numbers of all certificates."""
    found: set[str] = set()
    after = ""
    while True:
        answer = cluster.root(node, "GET", f"pki/certs?list=true&limit={PAGE}&after={after}")
        page = answer.data["keys"]
        found |= set(page)
        if len(page) < PAGE:
            return found
        after = page[-1]


def listed(node: Node) -> set[int]:
    """The serial numbers on the revocation list."""
    with urllib.request.urlopen(f"{node.address}/v1/pki/crl", timeout=60) as answer:
        return {entry.serial_number for entry in x509.load_der_x509_crl(answer.read())}


async def kill_issuer(drill: Drill) -> None:
    """The active node is killed while clients issue certificates and revoke them, and started again."""
    cluster, seen, gaps = drill.cluster, Seen(), []
    await asyncio.to_thread(prepare, cluster)
    nodes = list(cluster)
    clients = [asyncio.create_task(use(nodes[n % len(nodes)], cluster.token, seen)) for n in range(CLIENTS)]
    for number in range(drill.times):
        await asyncio.sleep(REST_SECONDS)
        leader = await drill.leader()
        killed = time.monotonic()
        cluster.kill(leader)
        await drill.wait(lambda killed=killed: any(began > killed for began, _ in seen.times), "somebody was answered")
        gaps.append(min(ended for began, ended in seen.times if began > killed) - killed)
        drill.say(f"{number + 1}/{drill.times}: {leader.name}, {gaps[-1] * 1000:.0f} ms")
        await drill.start(leader)
        await drill.until_serving(leader)
    seen.is_ending = True
    await asyncio.gather(*clients)
    for node in nodes:
        missing = seen.issued - await asyncio.to_thread(stored, cluster, node)
        on_list = await asyncio.to_thread(listed, node)
        unlisted = {serial for serial in seen.revoked if int(serial.replace(":", ""), 16) not in on_list}
        if missing or unlisted:
            raise AssertionError(f"{node.name}: {len(missing)} certificates are missing, {len(unlisted)} revocations")
    drill.report.gaps("kill to acknowledged request", gaps)
    drill.report.figures |= {
        "certificates": len(seen.issued),
        "revocations": len(seen.revoked),
        "acknowledged ones missing": 0,
    }
