"""A local cluster: three nodes with auto-unseal, and a minimal load balancer, on 127.0.0.1.

`make cluster` starts it, with the data of an earlier run unless `ARGS=--fresh` is set. `make stop-cluster` stops it.
"""

import argparse
import json
import secrets
import urllib.request
from pathlib import Path

from nodes import PROJECT, DemoFailed, Nodes, stop_left_over

RUN = PROJECT / "run" / "cluster"

SEAL = """
seal "static" {{
  current_key_id = "play"
  current_key    = "file://{key}"
}}
"""


def create_cluster(run: Path) -> Nodes:
    """Create and initialize a cluster in the run directory."""
    nodes = Nodes.create(run, SEAL.format(key=run / "seal-key"))
    nodes.write_private("seal-key", secrets.token_hex(32))
    first = nodes.nodes[0]
    nodes.start(first)
    init_result = json.loads(_put(f"{first.address}/v1/sys/init", {"recovery_shares": 1, "recovery_threshold": 1}))
    nodes.write_private("token", init_result["root_token"])
    nodes.wait(lambda: first.health() == 200, "the first node is active")
    _put(
        f"{first.address}/v1/sys/storage/raft/autopilot/configuration",
        {"server_stabilization_time": "1s"},  # how long a new node must keep up before it becomes a voter
        init_result["root_token"],
    )
    nodes.write_private("recovery-key", init_result["recovery_keys_base64"][0])
    return nodes


def _put(url: str, body: object, token: str = "") -> bytes:
    request = urllib.request.Request(  # noqa: S310 -- our own loopback address
        url, json.dumps(body).encode(), {"X-Vault-Token": token}, method="PUT"
    )
    with urllib.request.urlopen(request, timeout=30) as response:  # noqa: S310 -- the same
        return response.read()


def start(nodes: Nodes) -> None:
    """Start the processes that are not running, and wait until every node serves."""
    for node in nodes.nodes:
        if nodes.pid(node.name) is None:
            nodes.start(node)
    if nodes.pid("balancer") is None:
        nodes.start_balancer()
    nodes.active()
    for node in nodes.nodes:
        nodes.wait(lambda node=node: node.health() in {200, 429}, f"{node.name} serves")
    nodes.wait_for_voters((nodes.run / "token").read_text().strip())


def print_status(nodes: Nodes) -> None:
    run_directory = nodes.run.relative_to(PROJECT)
    print(f"{'node':<10}{'address':<26}{'process':<10}state")
    for node in nodes.nodes:
        state = {200: "active", 429: "standby"}.get(node.health() or 0, "unavailable")
        print(f"{node.name:<10}{node.address:<26}{nodes.pid(node.name) or '':<10}{state}")
    print(f"""
load balancer  {nodes.balancer_address}
web UI         {nodes.balancer_address}/ui/
root token     in {run_directory}/token, readable by you only
logs           {run_directory}/node-1.log and so on
try            export VAULT_ADDR={nodes.balancer_address} VAULT_TOKEN=$(cat {run_directory}/token)
               .venv/bin/strongroom operator members
drill          {nodes.drill_command}
stop           make stop-cluster""")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fresh", action="store_true", help="delete the data of an earlier run")
    parser.add_argument("--stop", action="store_true", help="stop it")
    options = parser.parse_args()
    if options.stop:
        print("The cluster is stopped." if stop_left_over(RUN) else "No cluster is running.")
        return
    if options.fresh:
        stop_left_over(RUN)
    nodes = None if options.fresh or not (RUN / "token").exists() else Nodes.load(RUN)
    try:
        nodes = nodes or create_cluster(RUN)
        start(nodes)
    except (DemoFailed, OSError) as error:
        existing = nodes or Nodes.load(RUN)
        print(existing.logs() if existing else "")
        stop_left_over(RUN)
        raise SystemExit(f"\nThe cluster did not start: {error}") from error
    print_status(nodes)


if __name__ == "__main__":
    main()
