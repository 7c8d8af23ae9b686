"""Measure how the CPU time of a handback grows with the number of policies."""

import argparse
import asyncio
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from support.handback.policies import MFA, rule
from support.harness.raft_node import running_raft_node
from support.samples.snapshot import save_snapshot

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_node.handback.run import HandbackOptions, hand_back

FACTOR = 10
GROWTH_MAX = 12.0
BATCH_POLICIES = 100


def build_policy(number: int) -> str:
    """Return a team's policy with two denials. Every tenth also has a condition, a named role and a shared grant."""
    text = "".join(
        rule(f"kv/{route}/t{number}/*", "read list") + rule(f"kv/{route}/t{number}/private/*", "deny")
        for route in ("data", "metadata")
    )
    if number % 10 == 0:
        text += rule(f"kv/data/t{number}/prod/*", "read", MFA) + rule("kv/metadata/*", "list")
        text += rule(f"auth/approle/role/t{number}/secret-id", "update")
    return text


async def write_snapshot(directory: Path, count: int) -> str:
    """Save a snapshot with `count` policies, and return its unseal key."""
    async with running_raft_node(directory / "node") as node:
        await node.request("update", "sys/mounts/kv", type="kv-v2")
        await node.request("update", "sys/auth/approle", type="approle")
        await node.request("update", "sys/policies/acl/admin", policy=rule("*", "create read update delete list sudo"))
        for start in range(0, count, BATCH_POLICIES):
            numbers = range(start, min(start + BATCH_POLICIES, count))
            await asyncio.gather(
                *(node.request("update", f"sys/policies/acl/t{each}", policy=build_policy(each)) for each in numbers)
            )
        (directory / "ours.snap").write_bytes(await save_snapshot(node))
        return str(node.share)


def measure(count: int) -> dict[str, float]:
    """Return the CPU seconds of a dry run for each target."""
    seconds = {}
    with tempfile.TemporaryDirectory() as name:
        share = asyncio.run(write_snapshot(Path(name), count))
        for product in ("Vault", "OpenBao"):
            options = HandbackOptions(
                snapshot_path=f"{name}/ours.snap",
                directory=f"{name}/files",
                environ={"TMPDIR": name},
                read_share=lambda _number, _threshold: share,
                is_openbao=product == "OpenBao",
            )
            started_at = time.process_time()
            if hand_back(options).report["items"]["policies"] <= count:
                raise SystemExit("a policy was omitted")
            seconds[product] = time.process_time() - started_at
    return seconds


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks handback", description=__doc__)
    parser.add_argument("--policies", type=int, default=500, help="the smaller number of policies")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    measure(1)  # imports the converters, which would make the smaller run look slower
    counts = (options.policies, FACTOR * options.policies)
    small, large = map(measure, counts)
    figures: list[Figure] = []
    for product in small:
        figures += [
            (f"{product}, {counts[0]:,} policies, s of CPU", small[product], 0.0),
            (f"{product}, {counts[1]:,} policies, s of CPU", large[product], 0.0),
            (f"{product}, ratio", large[product] / small[product], GROWTH_MAX),
        ]
    method = "Dry runs without the process's startup. Each policy has four to seven rules, of which two deny."
    return report_figures("handback", "Handing back policies", method, machine, figures, write=not options.no_write)
