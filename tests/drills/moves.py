"""Drill of a forced restore of another cluster's snapshot, with each auto-unseal type."""

import asyncio
import time
from pathlib import Path

from drills.load import MOUNT
from drills.snapshots import transfer
from drills.stage import Drill
from support.harness.clusters.cluster import STATIC_SEAL, Cluster
from support.servers.moto import REGION, running_moto
from support.servers.transit_server import running_transit_server

SERVING_SECONDS_MAX = 10.0
TRANSIT_SEAL = """
seal "transit" {{
  address    = "{address}"
  token      = "{token}"
  key_name   = "unseal"
  mount_path = "transit/"
}}
"""
AWSKMS_SEAL = """
seal "awskms" {{
  region     = "{region}"
  endpoint   = "{address}"
  access_key = "AKIDEXAMPLE"
  secret_key = "secret-of-aws"
  kms_key_id = "alias/unseal"
}}
"""


def start_seals(drill: Drill) -> dict[str, str]:
    """Return a stanza for each seal type. Their services run until the drill ends."""
    keys = drill.closing.enter_context(running_transit_server("strongroom"))
    keys.make_key("unseal")
    aws = drill.closing.enter_context(running_moto())
    aws.make_key("alias/unseal")
    return {
        "static": STATIC_SEAL.format(key="11" * 32),
        "transit": TRANSIT_SEAL.format(address=keys.address, token=keys.make_token("unseal")),
        "awskms": AWSKMS_SEAL.format(region=REGION, address=aws.address),
    }


def start_fresh_node(folder: Path, seal: str) -> Cluster:
    """Start and initialize a one-node cluster."""
    cluster = Cluster(folder, 1, seal="")
    cluster.seal = seal
    cluster.start(cluster["n0"])
    cluster.initialise(cluster["n0"])
    return cluster


def time_restore(source: Cluster, archive: bytes, cluster: Cluster) -> float:
    """Return the seconds from the restore response until the node serves the restored data."""
    node = cluster["n0"]
    transfer(cluster, node, "PUT", archive, "snapshot-force")
    began = time.monotonic()
    cluster.token = source.token
    cluster.wait(
        lambda: cluster.health(node) == 200 and node.request("GET", f"{MOUNT}/k", token=source.token).status == 200,
        "it serves what was restored",
    )
    cluster.root(node, "POST", f"{MOUNT}/k", {"v": 2})
    return time.monotonic() - began


async def restore_elsewhere(drill: Drill) -> None:
    """Check that a new node serves within ten seconds of a restore, with each seal type."""
    for kind, seal in (await asyncio.to_thread(start_seals, drill)).items():
        source = await asyncio.to_thread(start_fresh_node, drill.cluster.folder / kind, seal)
        try:
            source.root(source["n0"], "POST", f"sys/mounts/{MOUNT}", {"type": "kv"})
            source.root(source["n0"], "POST", f"{MOUNT}/k", {"v": 1})
            archive = await asyncio.to_thread(transfer, source, source["n0"], "GET", b"")
        finally:
            source.close()
        seconds = []
        for number in range(drill.times):
            cluster = await asyncio.to_thread(start_fresh_node, drill.cluster.folder / f"{kind}-{number}", seal)
            try:
                seconds.append(await asyncio.to_thread(time_restore, source, archive, cluster))
            finally:
                await asyncio.to_thread(cluster.close)
            drill.log(f"{kind} {number + 1}/{drill.times}: {seconds[-1]:.1f} s")
        drill.report.add_durations(f"{kind} restored to serving", seconds)
        if max(seconds) > SERVING_SECONDS_MAX:
            raise AssertionError(f"a node with the seal {kind} served only after {max(seconds):.1f} s")
