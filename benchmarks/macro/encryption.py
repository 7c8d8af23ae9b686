"""The CPU time to encrypt one value with the Python client, beside hvac against OpenBao. Both sides count."""

import argparse
import base64
import os
import statistics
import tempfile
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import repeat
from pathlib import Path
from typing import NamedTuple

import hvac
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from benchmarks.macro.peers import LABELS, OURS, THEIRS, Peer, start_peers
from strongroom_client import BlockingClient, token
from strongroom_client.settings import Settings

SIZES = {"32 B": 32, "64 KiB": 65_536}
TARGET_SIZE = "32 B"
ROUNDS = 3
COLUMN = b"patients.email"
POLICY = 'path "values/*" { capabilities = ["read", "update"] }'

HVAC = "hvac, one request, OpenBao"
BARE = "AES-GCM and base64 alone"
SINGLE = "`encrypt`, one request, {}"
BATCH = "`encrypt_many`, {}"
CACHE = "Cached `encrypt`, {}"
BATCH_SHARE_MAX = 1 / 10
CACHE_SHARE_MAX = 1 / 100
CACHE_SERVER_SHARE_MAX = 1 / 50
"""Of what hvac's request costs OpenBao."""
CACHE_OVERHEAD_MAX = 3
"""As a multiple of the cipher and base64 alone."""


class Case(NamedTuple):
    """`run` processes `count` values. `peer` is None if no server takes part."""

    name: str
    peer: Peer | None
    count: int
    run: Callable[[], object]


class Cost(NamedTuple):
    application_us: float
    total_us: float


def format_figure_name(case_name: str, size_name: str) -> str:
    return f"{size_name}: {case_name}, µs"


def repeat_call(count: int, function: Callable[..., object], *arguments: object) -> Callable[[], None]:
    def run() -> None:
        for _ in range(count):
            function(*arguments)

    return run


def prepare_peer(peer: Peer, directory: Path) -> tuple[str, str, str]:
    """Create the keys, and return the active node's TLS address, the CA's file and a token."""
    peer.request("POST", "sys/mounts/values", {"type": "transit"})
    peer.request("POST", "values/keys/data", {"exportable": True})
    peer.request("POST", "values/keys/index", {"type": "hmac", "key_size": 32, "exportable": True})
    peer.request("POST", "sys/policies/acl/values", {"policy": POLICY})
    client_token = peer.request("POST", "auth/token/create", {"policies": ["values"]})["auth"]["client_token"]
    peer.enable_audit()
    ca_file = directory / f"{peer.name}.pem"
    ca_file.write_bytes(peer.ca_pem)
    ((host, port),) = peer.targets("leader", tls=True)
    return f"https://{host}:{port}", str(ca_file), client_token


def list_client_cases(peer: Peer, vault: BlockingClient, value: bytes) -> Iterator[Case]:
    label = LABELS[peer.name]
    server = vault.transit("values")
    cache = vault.transit("values", cache_seconds=300)
    count = 1000 if len(value) < 1024 else 28
    ciphertext = server.encrypt("data", value, COLUMN)

    def encrypt_many() -> None:
        deque(server.encrypt_many("data", repeat((value, COLUMN), count)), maxlen=0)

    yield Case(SINGLE.format(label), peer, 10, repeat_call(10, server.encrypt, "data", value, COLUMN))
    yield Case(BATCH.format(label), peer, count, encrypt_many)
    yield Case(CACHE.format(label), peer, count, repeat_call(count, cache.encrypt, "data", value, COLUMN))
    if peer.name == OURS:
        yield Case(
            f"Cached `decrypt`, {label}", peer, count, repeat_call(count, cache.decrypt, "data", ciphertext, COLUMN)
        )
        yield Case(f"Cached `index`, {label}", peer, count, repeat_call(count, cache.index, "index", value))


def list_baseline_cases(peer: Peer, client: hvac.Client, value: bytes) -> Iterator[Case]:
    cipher = AESGCM(os.urandom(32))
    associated_data = base64.b64encode(COLUMN).decode()

    def encrypt_with_hvac() -> None:
        plaintext = base64.b64encode(value).decode()
        client.secrets.transit.encrypt_data("data", plaintext, associated_data=associated_data, mount_point="values")

    def encrypt_bare() -> str:
        nonce = os.urandom(12)
        return base64.b64encode(nonce + cipher.encrypt(nonce, value, COLUMN)).decode()

    yield Case(HVAC, peer, 10, repeat_call(10, encrypt_with_hvac))
    yield Case(BARE, None, 100, repeat_call(100, encrypt_bare))


def measure(case: Case, seconds: float) -> Cost:
    """Run a case until the application has used `seconds` of CPU time."""
    read_server_seconds = case.peer.cpu_seconds if case.peer else float
    case.run()
    value_count = 0
    server_start = read_server_seconds()
    start = time.process_time()
    while (application_seconds := time.process_time() - start) < seconds:
        case.run()
        value_count += case.count
    total_seconds = application_seconds + read_server_seconds() - server_start
    return Cost(application_seconds / value_count * 1e6, total_seconds / value_count * 1e6)


def list_figures(size_name: str, costs: dict[str, Cost]) -> Iterator[Figure]:
    """Yield each case's cost with its target, and the application's part of it."""
    baseline = costs[HVAC]
    cache_target = min(
        baseline.total_us * CACHE_SHARE_MAX, (baseline.total_us - baseline.application_us) * CACHE_SERVER_SHARE_MAX
    )
    targets = {
        BATCH.format(LABELS[OURS]): baseline.total_us * BATCH_SHARE_MAX,
        CACHE.format(LABELS[OURS]): cache_target,
    }
    application_targets = {CACHE.format(LABELS[OURS]): costs[BARE].total_us * CACHE_OVERHEAD_MAX}
    is_target_size = size_name == TARGET_SIZE
    for name, cost in costs.items():
        yield format_figure_name(name, size_name), cost.total_us, targets.get(name, 0) * is_target_size
        if name != BARE:
            figure_name = format_figure_name(f"{name}, in the application", size_name)
            yield figure_name, cost.application_us, application_targets.get(name, 0) * is_target_size


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks encryption", description=__doc__)
    parser.add_argument("--seconds", type=float, default=0.3, help="the application's CPU time in each round of a case")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    figures: list[Figure] = []
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        builders = []
        for peer in stack.enter_context(start_peers([THEIRS, OURS], directory, nodes=3)):
            address, ca_file, client_token = prepare_peer(peer, directory)
            if peer.name == THEIRS:
                client = hvac.Client(address, client_token, verify=ca_file)
                builders.append(partial(list_baseline_cases, peer, client))
            vault = stack.enter_context(BlockingClient(Settings(address), login=token(client_token), ca_cert=ca_file))
            builders.append(partial(list_client_cases, peer, vault))
        for size_name, size in SIZES.items():
            cases = [*build(os.urandom(size)) for build in builders]
            rounds: defaultdict[str, list[Cost]] = defaultdict(list)
            for case in cases * ROUNDS:
                rounds[case.name].append(measure(case, options.seconds))
            costs = {name: Cost(*map(statistics.median, zip(*each, strict=True))) for name, each in rounds.items()}
            figures += list_figures(size_name, costs)
    method = (
        "The CPU time for each value, of the application and all servers together, including their idle work. Each "
        "cluster has three nodes with TLS and a file audit device. One thread uses `BlockingClient`, or hvac, with the "
        f"active node. Medians of {ROUNDS} alternating rounds."
    )
    return report_figures("encryption", "Encrypting values", method, machine, figures, write=not options.no_write)
