"""The agent on a three-node TLS cluster: its first file, the delay of a change or a revocation, and its memory."""

import argparse
import statistics
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

from support.harness.clients.agents import Application, add_leased_secret, agent_process
from support.harness.clusters.kv_cluster import KVCluster, running_tls_cluster

from benchmarks import processes, results
from benchmarks.figures import report_figures
from benchmarks.progress import Progress

AGENTS = 10
WRITES = 20
CHANGES = 500
METHOD = (
    f"On three nodes with TLS: one agent through {CHANGES} changes, then {AGENTS} agents on standbys through {WRITES}."
)
LABELS = {
    "first_file_seconds": "first file, s",
    "first_file_cpu_seconds": "first file, s of CPU",
    "first_file_half_core_seconds": "first file with half a core (estimated as wall time plus CPU time), s",
    "private_mib": "private memory, MiB",
    "resident_mib": "resident memory, MiB",
    "change_median_seconds": "from a write to the file, median s",
    "change_p99_seconds": "from a write to the file, p99 s",
    "lease_revoked_seconds": "new credentials after a lease is revoked, s",
    "token_revoked_seconds": "new credentials after the token is revoked, s",
}
TARGETS = {
    "first_file_half_core_seconds": 3.0,
    "private_mib": 35.0,
    "change_median_seconds": 0.4,
    "change_p99_seconds": 2.0,
    "lease_revoked_seconds": 4.0,
    "token_revoked_seconds": 4.0,
}


def list_standby_addresses(cluster: KVCluster) -> list[str]:
    return [node.tls_address for node in cluster.standbys()]


def measure_footprint(app: Application, address: str) -> dict[str, float]:
    """Start one agent and send it many changes. On half a core, its CPU time would take twice as long."""
    app.put("a", "first")
    config = app.configure(app.template("out", app.value_of("a"), 'wait = "1ms"'), address=address)
    started = time.monotonic()
    with agent_process(config) as agent:
        agent.wait_for(lambda: app.read("out") == "first")
        seconds, cpu_seconds = time.monotonic() - started, processes.cpu_seconds(agent.process.pid)
        for number in range(CHANGES):
            app.put("a", number)
            agent.wait_for(lambda number=number: app.read("out") == str(number))
        return {
            "first_file_seconds": seconds,
            "first_file_cpu_seconds": cpu_seconds,
            "first_file_half_core_seconds": seconds + cpu_seconds,
            "private_mib": processes.anonymous_bytes(agent.process.pid) / 2**20,
            "resident_mib": processes.resident_bytes(agent.process.pid) / 2**20,
        }


def measure_changes(app: Application, addresses: list[str]) -> dict[str, float]:
    """Time each write from before its request until each agent's file has it."""
    app.put("a", "first")
    names, delays = [f"out{number}" for number in range(AGENTS)], []
    with ExitStack() as stack:
        for number, name in enumerate(names):
            blocks = app.auto_auth(), app.template(name, app.value_of("a"))
            config = app.configure(*blocks, address=addresses[number % len(addresses)], name=f"{name}.hcl")
            agent = stack.enter_context(agent_process(config))
        agent.wait_for(lambda: all(app.read(name) == "first" for name in names))
        for value in range(WRITES):
            started, pending = time.monotonic(), set(names)
            app.put("a", value)

            def collect(value=value, started=started, pending=pending) -> bool:
                arrived = {name for name in pending if app.read(name) == str(value)}
                delays.extend([time.monotonic() - started] * len(arrived))
                pending -= arrived
                return not pending

            agent.wait_for(collect)
    return {
        "change_median_seconds": statistics.median(delays),
        "change_p99_seconds": statistics.quantiles(delays, n=100, method="inclusive")[-1],
    }


def measure_revocations(app: Application, address: str) -> dict[str, float]:
    with agent_process(app.configure(app.template("lease", add_leased_secret(app)), address=address)) as agent:

        def time_replacement(revoke: Callable[[], object]) -> float:
            lease, started = app.read("lease"), time.monotonic()
            revoke()
            agent.wait_for(lambda: app.read("lease") != lease)
            return time.monotonic() - started

        agent.wait_for(lambda: app.read("lease"))
        return {
            "lease_revoked_seconds": time_replacement(
                lambda: app.write("sys/leases/revoke", lease_id=app.read("lease"))
            ),
            "token_revoked_seconds": time_replacement(lambda: app.write("auth/token/revoke", token=app.read("token"))),
        }


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="agent", description=__doc__)
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with (
        Progress(3) as progress,
        tempfile.TemporaryDirectory(prefix="strongroom-agent-") as folder,
        running_tls_cluster(Path(folder)) as cluster,
    ):
        leader, standbys = (
            cluster.leader().tls_address,
            list_standby_addresses(cluster),
        )
        app = Application(leader, cluster.token, Path(folder, "app"), kv="kv", ca_cert=str(cluster.ca_file))
        progress.step(f"one agent, {CHANGES} changes")
        row = measure_footprint(app, standbys[0])
        progress.step(f"{AGENTS} agents, {WRITES} changes")
        row |= measure_changes(app, standbys)
        progress.step("revocations")
        row |= measure_revocations(app, standbys[0])
    figures = [(label, row[name], TARGETS.get(name, 0)) for name, label in LABELS.items()]
    return report_figures("agent", "The agent", METHOD, machine, figures, write=not options.no_write)
