"""The rows of `sizes` that are not requests: the CLI's CPU time, and the memory of connections and of a node."""

import os
import resource
import shutil
import ssl
import statistics
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from support.samples.system_cas import write_system_cas

from benchmarks import processes
from benchmarks.macro import generator
from benchmarks.macro.peers import BINARIES, Peer
from benchmarks.macro.rounds import RequestsFailed
from benchmarks.macro.workloads import ENCRYPT, encode_request

CLI_ROUNDS = 7
CONNECTIONS = 400
"""Of each kind. Together they fit the usual limit of 1,024 open files."""
MEMORY_KINDS = {"private": processes.anonymous_bytes, "resident": processes.resident_bytes}


def build_row(title: str, unit: str, costs: Mapping[str, float], target: float = 0.0) -> dict[str, Any]:
    """Return a row of the result file. `target` is the intended ratio of OpenBao's cost to ours, or 0."""
    return {"title": title, "unit": unit, "target": target, **{name: round(cost, 1) for name, cost in costs.items()}}


def prepare_cli(peer: Peer) -> dict[str, str]:
    """Write a secret, and return an environment in which a copy of the system's CAs includes the server's."""
    peer.request("POST", "kv/data/app", {"data": {"KEY": "x" * 40}})
    bundle, system_directory, *_ = ssl.get_default_verify_paths()
    directory = peer.cluster.folder / "certs"
    shutil.copytree(system_directory, directory, symlinks=True, ignore=shutil.ignore_patterns("*.crt"))
    host, port = peer.targets("leader", tls=True)[0]
    return {
        "PATH": os.defpath,
        "HOME": str(peer.cluster.folder),
        "VAULT_ADDR": f"https://{host}:{port}",
        "VAULT_TOKEN": peer.token,
        **write_system_cas(directory, Path(bundle).read_bytes() + peer.ca_pem, peer.ca_pem),
    }


def measure_get_ms(name: str, environment: Mapping[str, str]) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([BINARIES[name], "kv", "get", "kv/app"], env=environment, stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1000


def measure_cli(peers: Sequence[Peer]) -> dict[str, Any]:
    """Return the row with the CPU time of each server's own CLI."""
    environments = {peer.name: prepare_cli(peer) for peer in peers}
    samples = [{name: measure_get_ms(name, environments[name]) for name in environments} for _ in range(CLI_ROUNDS)]
    costs = {name: statistics.median(sample[name] for sample in samples) for name in environments}
    return build_row("`kv get` with the system's CAs", "ms", costs, 1.1)


def read_memory(peer: Peer) -> dict[str, int]:
    """Return the bytes of each kind of memory, for all of a node's processes."""
    return {kind: read(peer.pids[0]) for kind, read in MEMORY_KINDS.items()}


def measure_node_memory(peers: Sequence[Peer], title: str) -> Iterator[dict[str, Any]]:
    """Yield a row for each kind of memory."""
    memory = {peer.name: read_memory(peer) for peer in peers}
    for kind in MEMORY_KINDS:
        yield build_row(f"{title}, {kind}", "MiB", {name: sizes[kind] / 2**20 for name, sizes in memory.items()})


def open_idle_connections(peer: Peer, callers: generator.Callers, request: str, count: int) -> None:
    """Open connections one at a time, each of which sends one request and stays open. Raises RequestsFailed."""
    address = peer.targets("leader", tls=True)[0]
    tally = generator.Tally()
    for _ in range(count):
        callers.add(*address, iter([request.encode()]))
        callers.idle.insert(0, callers.idle.pop())  # an open loop uses the first one
        generator.run_open(callers, 1.0, 1, tally)
    if tally.bad:
        raise RequestsFailed(f"{peer.name}: {tally.bad}")


def measure_connection_growth(peer: Peer) -> Iterator[dict[str, float]]:
    """Yield the KiB that a connection adds after a small request, and after a large one.

    The first connections stay open, or the later ones would reuse their memory.
    """
    callers = generator.Callers(generator.create_tls_context())
    for request in (encode_request("GET", "kv/data/probe", peer.token), ENCRYPT.requests(peer, peer.token, 2**17)[0]):
        open_idle_connections(peer, callers, request, 20)  # loads the code, and fills the caches
        before = read_memory(peer)
        open_idle_connections(peer, callers, request, CONNECTIONS)
        yield {kind: (size - before[kind]) / CONNECTIONS / 1024 for kind, size in read_memory(peer).items()}
    while callers.idle:
        callers.close(callers.idle[0])


def measure_connections(peers: Sequence[Peer]) -> Iterator[dict[str, Any]]:
    """Yield the memory of an idle connection. The servers must not have freed memory that they could reuse."""
    growth = {peer.name: list(measure_connection_growth(peer)) for peer in peers}
    for step, (title, target) in enumerate((("Idle TLS connection", 1.8), ("Idle TLS connection after 128 KiB", 1.5))):
        for kind in MEMORY_KINDS:
            costs = {name: steps[step][kind] for name, steps in growth.items()}
            yield build_row(f"{title}, {kind}", "KiB", costs, target if kind == "private" else 0.0)
