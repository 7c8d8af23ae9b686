"""The private memory of an idle server, agent and proxy, for several installations that run at the same time."""

import argparse
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from support.harness.clients.agents import Application, agent_process
from support.harness.clusters.cluster import STATIC_SEAL
from support.harness.clusters.kv_cluster import running_kv_cluster
from support.servers.server import BINARY, free_port

from benchmarks import processes
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient

IDLE_SECONDS = 30
PROXY_CONFIGURATION = """
cache {{}}
listener "tcp" {{
  address       = "127.0.0.1:{port}"
  tls_cert_file = "{directory}/crt.pem"
  tls_key_file  = "{directory}/key.pem"
}}
"""


def start_programs(binary: Path, stack: ExitStack) -> dict[str, int]:
    """Start a Raft node, an agent with one template, and a proxy with a cache, all with TLS. Return their IDs."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="strongroom-memory-")))
    cluster = stack.enter_context(running_kv_cluster(directory, 1, STATIC_SEAL, tls="optional", binary=binary))
    node, ca_cert = cluster.leader(), str(cluster.ca_file)
    app = Application(node.tls_address, cluster.token, directory / "app", kv="kv", ca_cert=ca_cert)
    app.put("a", "value")
    agent = stack.enter_context(agent_process(app.configure(app.template("out", app.value_of("a"))), binary=binary))
    agent.wait_for(lambda: app.read("out") == "value")
    port = free_port()
    blocks = app.auto_auth(app.sink("proxy-token")), PROXY_CONFIGURATION.format(port=port, directory=directory)
    proxy = stack.enter_context(agent_process(app.configure(*blocks, name="proxy.hcl"), binary=binary, command="proxy"))
    proxy.wait_for(lambda: app.read("proxy-token"))
    client = SyncClient(Settings(f"https://127.0.0.1:{port}", ca_cert=ca_cert), cluster.token)
    client.call("GET", f"kv/data/{app.name}/a")
    return {"server": node.pid, "agent": agent.process.pid, "proxy": proxy.process.pid}


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks memory", description=__doc__)
    parser.add_argument("commands", nargs="*", type=Path, help="each `strongroom` to compare with this checkout's")
    binaries = [BINARY, *(command.absolute() for command in parser.parse_args(arguments).commands)]
    with ExitStack() as stack:
        installations = {binary: start_programs(binary, stack) for binary in binaries}
        time.sleep(IDLE_SECONDS)
        for binary, pids in installations.items():
            sizes = (f"{name} {processes.anonymous_bytes(pid) / 2**20:.1f} MiB" for name, pid in pids.items())
            print(f"{binary}: {', '.join(sizes)}")
    return 0
