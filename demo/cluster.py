"""A local cluster: three nodes with auto-unseal, and a minimal load balancer, on 127.0.0.1.

`make cluster` starts it, with the data of an earlier run unless `ARGS=--fresh` is set. `make stop-cluster` stops it.
"""

import argparse
import secrets
from pathlib import Path

import hvac
from nodes import PROJECT, DemoFailed, Nodes, stop_left_over

RUN = PROJECT / "run" / "cluster"

STANZAS = """
seal "static" {
  current_key_id = "play"
  current_key    = "file://RUN_DIRECTORY/seal-key"
}

audit "file" "main" {
  options { file_path = "NODE_DIRECTORY/audit.log", max_bytes = "268435456", max_duration = "24h", max_files = "30" }
}

initialize "administrator" {
  request "policy" {
    operation = "update"
    path      = "sys/policies/acl/admin"
    data = {
      policy = <<-POLICY
        path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"] }
      POLICY
    }
  }
  request "method" {
    operation = "update"
    path      = "sys/auth/userpass"
    data      = { type = "userpass" }
  }
  request "user" {
    operation = "update"
    path      = "auth/userpass/users/admin"
    data = {
      password       = { eval_type = "string", eval_source = "file", path = "RUN_DIRECTORY/password" }
      token_policies = ["admin"]
    }
  }
}

initialize "raft" {
  request "autopilot" {
    operation = "update"
    path      = "sys/storage/raft/autopilot/configuration"
    data      = { server_stabilization_time = "1s" }  # how long a new node must keep up before it becomes a voter
  }
}
"""


def create_cluster(run: Path) -> Nodes:
    """Write the files of a new cluster in the run directory. Its nodes initialize themselves."""
    nodes = Nodes.create(run, STANZAS.replace("RUN_DIRECTORY", str(run)))
    nodes.write_private("seal-key", secrets.token_hex(32))
    nodes.write_private("password", secrets.token_hex(16), end="")  # a line break would be part of the password
    return nodes


def log_in(nodes: Nodes) -> str:
    """Log in as the administrator, store and return the token, and create a recovery key if there is none."""
    client = hvac.Client(url=nodes.active().address, token="")
    client.auth.userpass.login("admin", (nodes.run / "password").read_text())
    nodes.write_private("token", client.token)
    if not (nodes.run / "recovery-key").exists():
        response = client.write("sys/rotate/recovery/init", secret_shares=1, secret_threshold=1, recovery_unseal=True)
        nodes.write_private("recovery-key", response["data"]["keys_base64"][0])
    return str(client.token)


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
    has_administrator = (nodes.run / "password").exists()  # the cluster of an earlier release has a root token instead
    nodes.wait_for_voters(log_in(nodes) if has_administrator else (nodes.run / "token").read_text().strip())


def print_status(nodes: Nodes) -> None:
    run_directory = nodes.run.relative_to(PROJECT)
    print(f"{'node':<10}{'address':<26}{'process':<10}state")
    for node in nodes.nodes:
        state = {200: "active", 429: "standby"}.get(node.health() or 0, "unavailable")
        print(f"{node.name:<10}{node.address:<26}{nodes.pid(node.name) or '':<10}{state}")
    print(f"""
load balancer  {nodes.balancer_address}
web UI         {nodes.balancer_address}/ui/
user admin     its password and a token are in {run_directory}/password and token, readable by you only
logs           {run_directory}/node-1.log, node-1/audit.log and so on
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
