"""Where the time of a request goes: a flame graph of our server under a workload, the CPU time of each step, and what no server could leave out.

The sampler is py-spy: Python 3.11 has no frames that perf could read, and nothing has to be built into the server for it.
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
from benchmarks.macro.cases import EVERY, Case
from benchmarks.macro.peers import OURS, Peer, add_configuration, running
from benchmarks.macro.workloads import as_text
from benchmarks.micro.case import CASES
from benchmarks.micro.run import run as run_parts

SAMPLER = Path(sys.executable).with_name("py-spy")
SAMPLES_PER_SECOND = 200
START_SECONDS_MAX = 2.0  # of py-spy, which reads the symbols first
GRAPHS = results.PROJECT / "run" / "profile"
FLOOR = Path(__file__).with_name("floor.py")
USUAL = ("kv-read", "kv-write", "encrypt")


def prefer(pid: int) -> None:
    """Let the server run whenever it can: samples are taken by the clock, and would show a wait for a processor as work."""
    with suppress(PermissionError):
        for process in processes.tree(pid):
            os.sched_setscheduler(process, os.SCHED_RR, os.sched_param(1))


def record(peer: Peer, name: str, file: Path, seconds: float) -> None:
    """Sample a node's stacks under a workload, one line for each. Exits if py-spy may not, or is not there."""
    command = [SAMPLER, "record", "--pid", str(peer.pids[0]), "--subprocesses", "--duration", f"{seconds:.0f}"]
    command += ["--rate", str(SAMPLES_PER_SECOND), "--format", "raw", "--output", file]
    try:
        with rounds.under_load(peer, name, seconds + START_SECONDS_MAX):
            done = subprocess.run(command, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise SystemExit("py-spy is missing: `make install`") from None
    if done.returncode:
        raise SystemExit(
            f"py-spy: {done.stderr.strip()}\nThe server forbids debuggers: this takes CAP_SYS_PTRACE or root."
        )


def profile(peer: Peer, name: str, seconds: float) -> dict[str, Any]:
    """The cost of a request without the sampler, and how it is spread; leaves a flame graph."""
    measured = rounds.measure(peer, Case(name), seconds / 2)
    prefer(peer.pids[0])
    GRAPHS.mkdir(parents=True, exist_ok=True)
    file = GRAPHS / f"{name}.folded"
    record(peer, name, file, seconds)
    stacks = steps.at_work(file.read_text().splitlines())
    file.with_suffix(".html").write_text(flame.draw(name, stacks))
    shares = steps.shares(stacks)
    return {
        "workload": name,
        "cpu_us": measured["cpu_us"],
        "steps_us": {step: round(share * measured["cpu_us"], 1) for step, share in shares.items()},
    }


def floor_of(kind: str, seconds: float) -> float:
    """CPU microseconds a request of a server that only answers."""
    port = free_port()
    with subprocess.Popen([sys.executable, FLOOR, kind, str(port)], stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout
            server.stdout.readline()
            request = as_text("GET", "kv/data/1024/1", "hvs.abcdefghijklmnopqrstuvwx")
            cpu = lambda: processes.cpu_seconds(server.pid)  # noqa: E731
            return rounds.figures(rounds.play([("127.0.0.1", port)], [request], cpu, seconds))["cpu_us"]
        finally:
            stop(server)


def floors(seconds: float) -> list[dict[str, Any]]:
    """What no server could leave out, measured now."""
    found = [
        {"part": f"{name}: returns a fixed 1 KiB response", "cpu_us": floor_of(kind, seconds)}
        for kind, name in (("uvloop", "a bare event loop"), ("aiohttp", "a bare aiohttp server"))
    ]
    chosen = [case for case in CASES if case.is_floor]
    uvloop.run(run_parts(chosen, lambda case, us: found.append({"part": case.name, "cpu_us": round(us, 1)})))
    return found


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="profile", description=__doc__)
    parser.add_argument(
        "workload", nargs="*", metavar="WORKLOAD", help=f"of {', '.join(EVERY)}; default: {', '.join(USUAL)}"
    )
    parser.add_argument("--seconds", type=float, default=8.0, help="length of each recording")
    parser.add_argument("--no-write", action="store_true", help="flame graphs only, no result file")
    add_configuration(parser)
    options = parser.parse_args(arguments)
    if unknown := set(options.workload) - set(EVERY):
        parser.error(f"no such workload: {', '.join(unknown)}")
    machine = results.describe_machine()
    rows = []
    with (
        tempfile.TemporaryDirectory(prefix="strongroom-profile-") as folder,
        running(OURS, Path(folder), configuration=options.configure) as peer,
    ):
        for name in options.workload or USUAL:
            row = profile(peer, name, options.seconds)
            rows.append(row)
            print(f"{name}: {row['cpu_us']} us of CPU time a request")
            print("\n".join(f"  {us:>7.1f}  {step}" for step, us in row["steps_us"].items()))
            print(f"  {(GRAPHS / name).relative_to(results.PROJECT)}.html", flush=True)
    found = floors(1.0)
    print("what no server could leave out:\n" + "\n".join(f"  {one['cpu_us']:>7.1f}  {one['part']}" for one in found))
    if not options.no_write:
        method = {
            "sampler": f"py-spy, {SAMPLES_PER_SECOND} samples a second",
            "connections": 32,
            "configured": options.configure,
        }
        results.write("profile", machine, method, rows=rows, floors=found)
    return 0
