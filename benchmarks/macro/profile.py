"""Profile a request: a flame graph under a workload, the CPU time of each step, and the baselines of any server.

The sampler is py-spy, because it needs no support in the server.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import uvloop
from support.servers.server import free_port, stop

from benchmarks import processes, results
from benchmarks.macro import flame, rounds, steps
from benchmarks.macro.cases import ALL_WORKLOADS, Case
from benchmarks.macro.peers import OURS, Peer, add_configuration_option, running_peer
from benchmarks.macro.workloads import encode_request
from benchmarks.micro.case import CASES
from benchmarks.micro.run import run as run_parts

SAMPLER = Path(sys.executable).with_name("py-spy")
SAMPLES_PER_SECOND = 200
START_SECONDS_MAX = 2.0  # of py-spy, which reads the symbols first
GRAPHS = results.PROJECT / "run" / "profile"
FLOOR = Path(__file__).with_name("floor.py")
DEFAULT_WORKLOADS = ("kv-read", "kv-write", "encrypt")


def raise_priority(pid: int) -> None:
    """Give the server real-time priority, because wall-clock sampling would count waiting for a CPU as work."""
    with suppress(PermissionError):
        for process in processes.list_process_tree(pid):
            os.sched_setscheduler(process, os.SCHED_RR, os.sched_param(1))


def record(peer: Peer, name: str, file: Path, seconds: float) -> None:
    """Sample a node's stacks under a workload, one per line. Exit if py-spy is missing or lacks permission."""
    command = [SAMPLER, "record", "--pid", str(peer.pids[0]), "--subprocesses", "--duration", f"{seconds:.0f}"]
    command += ["--rate", str(SAMPLES_PER_SECOND), "--format", "raw", "--output", file]
    try:
        with rounds.under_load(peer, name, seconds + START_SECONDS_MAX):
            result = subprocess.run(command, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise SystemExit("py-spy is missing: `make install`") from None
    if result.returncode:
        raise SystemExit(
            f"py-spy: {result.stderr.strip()}\nThe server forbids debuggers: this takes CAP_SYS_PTRACE or root."
        )


def profile(peer: Peer, name: str, seconds: float) -> dict[str, Any]:
    """Return a request's CPU time without the sampler, and its split into steps. Write a flame graph."""
    measured = rounds.measure(peer, Case(name), seconds / 2)
    raise_priority(peer.pids[0])
    GRAPHS.mkdir(parents=True, exist_ok=True)
    file = GRAPHS / f"{name}.folded"
    record(peer, name, file, seconds)
    stacks = steps.remove_idle_stacks(file.read_text().splitlines())
    file.with_suffix(".html").write_text(flame.draw(name, stacks))
    shares = steps.compute_shares(stacks)
    return {
        "workload": name,
        "cpu_us": measured["cpu_us"],
        "steps_us": {step: round(share * measured["cpu_us"], 1) for step, share in shares.items()},
    }


def measure_floor(kind: str, seconds: float) -> float:
    """Return the CPU microseconds per request of a server with a fixed response."""
    port = free_port()
    with subprocess.Popen([sys.executable, FLOOR, kind, str(port)], stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout
            server.stdout.readline()
            request = encode_request("GET", "kv/data/1024/1", "hvs.abcdefghijklmnopqrstuvwx")
            cpu = lambda: processes.cpu_seconds(server.pid)  # noqa: E731
            return rounds.compute_figures(rounds.run_generator([("127.0.0.1", port)], [request], cpu, seconds))[
                "cpu_us"
            ]
        finally:
            stop(server)


def measure_floors(seconds: float) -> list[dict[str, Any]]:
    """Measure the costs that no server can avoid."""
    floors = [
        {"part": f"{name}: returns a fixed 1 KiB response", "cpu_us": measure_floor(kind, seconds)}
        for kind, name in (("uvloop", "a bare event loop"), ("aiohttp", "a bare aiohttp server"))
    ]
    chosen = [case for case in CASES if case.is_floor]
    uvloop.run(run_parts(chosen, lambda case, us: floors.append({"part": case.name, "cpu_us": round(us, 1)})))
    return floors


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="profile", description=__doc__)
    parser.add_argument(
        "workload",
        nargs="*",
        metavar="WORKLOAD",
        help=f"of {', '.join(ALL_WORKLOADS)}; default: {', '.join(DEFAULT_WORKLOADS)}",
    )
    parser.add_argument("--seconds", type=float, default=8.0, help="length of each recording")
    parser.add_argument("--no-write", action="store_true", help="flame graphs only, no result file")
    add_configuration_option(parser)
    options = parser.parse_args(arguments)
    if unknown := set(options.workload) - set(ALL_WORKLOADS):
        parser.error(f"no such workload: {', '.join(unknown)}")
    machine = results.describe_machine()
    rows = []
    with (
        tempfile.TemporaryDirectory(prefix="strongroom-profile-") as folder,
        running_peer(OURS, Path(folder), configuration=options.configure) as peer,
    ):
        for name in options.workload or DEFAULT_WORKLOADS:
            row = profile(peer, name, options.seconds)
            rows.append(row)
            print(f"{name}: {row['cpu_us']} us of CPU time a request")
            print("\n".join(f"  {us:>7.1f}  {step}" for step, us in row["steps_us"].items()))
            print(f"  {(GRAPHS / name).relative_to(results.PROJECT)}.html", flush=True)
    floors = measure_floors(1.0)
    print("baselines of any server:\n" + "\n".join(f"  {floor['cpu_us']:>7.1f}  {floor['part']}" for floor in floors))
    if not options.no_write:
        method = {
            "sampler": f"py-spy, {SAMPLES_PER_SECOND} samples a second",
            "connections": 32,
            "configured": options.configure,
        }
        results.write("profile", machine, method, rows=rows, floors=floors)
    return 0
