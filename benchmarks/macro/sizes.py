"""Compare encryption and storage with OpenBao from 100 B to 512 KiB and in batches, with the memory and the CLI.

Each server is one node with TLS and a file audit device, without workers.
"""

import argparse
import base64
import os
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks import results
from benchmarks.macro import footprint, generator, rounds
from benchmarks.macro.cost import start_servers, wait_until_settled
from benchmarks.macro.peers import OURS, THEIRS, Peer
from benchmarks.macro.workloads import BATCH, WORKLOADS, encode_request, generate_values
from benchmarks.progress import Progress

CONNECTIONS = 8
VALUE_SIZES = (100, 2**10, 2**13, 2**16, 2**19)
BATCH_SIZES = (10, 100, 1000)
BATCH_VALUE_BYTES = 100
LEAD_MIN = 1.0
RESTED_GROWTH_MAX = 1.5
"""The most private memory that a node may have after its rest, as a multiple of what it had before the requests."""

TITLES = {
    "encrypt": "Encrypt",
    "decrypt": "Decrypt",
    "kv-read": "KV read",
    "kv-write": "KV write",
    "sign": "Ed25519 sign",
    "verify": "Ed25519 verify",
}


class Point(NamedTuple):
    """A measured request. `batch_size` is 0 for a request without `batch_input`."""

    operation: str
    value_bytes: int
    batch_size: int = 0


POINTS = (
    *(
        Point(name, BATCH_VALUE_BYTES, size)
        for name in ("encrypt", "decrypt", "sign", "verify")
        for size in BATCH_SIZES
    ),
    *(Point(name, size) for size in VALUE_SIZES for name in ("encrypt", "decrypt", "kv-read", "kv-write")),
)
"""The largest requests are last, just before the memory is measured."""


def build_transit_request(peer: Peer, point: Point) -> str:
    """Return a request with random values, which the server first encrypts or signs if necessary."""
    key, field = ("signer", "input") if point.operation in {"sign", "verify"} else ("bench", "plaintext")
    items = [{field: base64.b64encode(os.urandom(point.value_bytes)).decode()} for _ in range(point.batch_size or 1)]
    if inverse := {"decrypt": "encrypt", "verify": "sign"}.get(point.operation):
        outputs = []
        for start in range(0, len(items), BATCH):  # this listener has OpenBao's default limits
            response = peer.request("POST", f"transit/{inverse}/{key}", {"batch_input": items[start : start + BATCH]})
            outputs += response["data"]["batch_results"]
        items = [
            item | {"signature": output["signature"]} if inverse == "sign" else {"ciphertext": output["ciphertext"]}
            for item, output in zip(items, outputs, strict=True)
        ]
    body = {"batch_input": items} if point.batch_size else items[0]
    return encode_request("POST", f"transit/{point.operation}/{key}", peer.token, body)


def build_requests(peer: Peer, point: Point) -> list[bytes]:
    """Prepare a server, and return the requests to repeat."""
    if point.operation.startswith("kv-"):
        peer.limit_items(generate_values, point.value_bytes, 100)
        requests = WORKLOADS[point.operation].requests(peer, peer.token, point.value_bytes)
    else:
        requests = [build_transit_request(peer, point) for _ in range(2)]
    return [request.encode() for request in requests]


def connect(peer: Peer, requests: Sequence[bytes]) -> generator.Callers:
    """Open the connections of one round."""
    callers = generator.Callers(generator.create_tls_context())
    address = peer.targets("leader", tls=True)[0]
    for number in range(CONNECTIONS):
        callers.add(*address, generator.cycle_requests(generator.select_requests(requests, number, CONNECTIONS)))
    return callers


def send_requests(callers: generator.Callers, seconds: float) -> dict[str, Any]:
    """Run a closed loop, and count the requests in flight too: of large ones, a round has only a few."""
    tally = generator.Tally()
    started_at = time.monotonic()
    generator.run_closed(callers, seconds, tally)
    callers.stop()
    generator.run_closed(callers, generator.DRAIN_SECONDS_MAX, tally)
    return tally.summarize(time.monotonic() - started_at)


def measure_round(peers: Sequence[Peer], requests: Mapping[str, list[bytes]], seconds: float) -> list[rounds.Measured]:
    """Load one server after the other. The CPU times cover both turns, and so our deferred delivery of audit records."""
    connections = [connect(peer, requests[peer.name]) for peer in peers]
    before = [peer.cpu_seconds() for peer in peers]
    summaries = [send_requests(callers, seconds) for callers in connections]
    return [
        rounds.compute_figures(summary | {"cpu_seconds": peer.cpu_seconds() - start})
        for peer, start, summary in zip(peers, before, summaries, strict=True)
    ]


def measure_point(peers: Sequence[Peer], point: Point, round_count: int, seconds: float) -> dict[str, Any]:
    """Return a row with each server's CPU microseconds per request, and their ratios. Raises RequestsFailed."""
    requests = {peer.name: build_requests(peer, point) for peer in peers}
    measure_round(peers, requests, seconds / 4)  # warms up
    ours, theirs = zip(*(measure_round(peers, requests, seconds) for _ in range(round_count)), strict=True)
    costs = {OURS: rounds.compute_medians(ours)["cpu_us"], THEIRS: rounds.compute_medians(theirs)["cpu_us"]}
    return point._asdict() | costs | rounds.compute_ratios(ours, theirs)


def format_size(size: int) -> str:
    return f"{size // 1024} KiB" if size >= 1024 else f"{size} B"


def describe_point(row: Mapping[str, Any]) -> str:
    size = f"batch of {row['batch_size']:,}" if row["batch_size"] else format_size(row["value_bytes"])
    return f"{TITLES[row['operation']]}, {size}"


def list_missed_targets(rows: Sequence[Mapping[str, Any]], footprints: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield a line for each missed target."""
    for row in rows:
        if row["cpu_ratio"] < LEAD_MIN:
            yield f"{describe_point(row)}: CPU {row['cpu_ratio']}x, wanted {LEAD_MIN}x"
    for row in footprints:
        if row["target"] and row[THEIRS] < row["target"] * row[OURS]:
            yield f"{row['title']}: {row[THEIRS] / row[OURS]:.2f}x, wanted {row['target']}x"
    idle, *_, rested = (row for row in footprints if row["unit"] == "MiB" and row["title"].endswith("private"))
    if rested[OURS] > (limit := RESTED_GROWTH_MAX * idle[OURS]):
        yield f"{rested['title']}: {rested[OURS]:.0f} MiB, wanted {limit:.0f} MiB"


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="sizes", description=__doc__)
    parser.add_argument("--only", nargs="*", choices=TITLES, help="measure only these operations; print only")
    parser.add_argument("--rounds", type=int, default=3, help="alternating rounds per server")
    parser.add_argument("--seconds", type=float, default=0.3, help="length of one round")
    parser.add_argument("--rest-seconds", type=int, default=120, help="idle time before the last memory measurement")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    points = [point for point in POINTS if options.only is None or point.operation in options.only]
    rows = []
    with (
        tempfile.TemporaryDirectory(prefix="strongroom-sizes-") as folder,
        Progress(len(points) + 2) as progress,
        start_servers(Path(folder), 1, {OURS: ()}, 0) as servers,
    ):
        peers = servers[OURS], servers[THEIRS]
        progress.step("the CLI and idle connections")
        wait_until_settled(peers)
        idle_memory = list(footprint.measure_node_memory(peers, "Node before the requests"))
        footprints = [footprint.measure_cli(peers), *footprint.measure_connections(peers), *idle_memory]
        for point in points:
            progress.step(title := describe_point(point._asdict()))
            rows.append(row := measure_point(peers, point, options.rounds, options.seconds))
            progress.print(f"{title:<32}{row[OURS]:>9.0f} us {row[THEIRS]:>9.0f} us   lead {row['cpu_ratio']:.2f}")
        footprints += footprint.measure_node_memory(peers, "Node just after the requests")
        progress.print("all CPU times are measured")
        progress.step("resting")
        time.sleep(options.rest_seconds)
        footprints += footprint.measure_node_memory(peers, f"Node {options.rest_seconds} s later")
    print(*(f"{row['title']:<64}{row[OURS]:>7.0f}{row[THEIRS]:>7.0f} {row['unit']}" for row in footprints), sep="\n")
    missed = list(list_missed_targets(rows, footprints))
    print("\nmissed targets:\n  " + "\n  ".join(missed) if missed else "\nall targets were met")
    if options.only is None and not options.no_write:
        method = {"rounds": options.rounds, "seconds": options.seconds, "connections": CONNECTIONS}
        results.write("sizes", machine, method, rows=rows, footprints=footprints, missed=missed)
    return 0
