"""Measure issuance, CRL builds and tidy on a CA with a million stored or revoked certificates.

The engine runs in one process without a network, and all figures are CPU time. The certificates are stored in the same
form as issued ones, but signed only once: only their serial numbers differ.
"""

import argparse
import asyncio
import statistics
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from cryptography import x509
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_cluster.store import open_store
from strongroom_node.engines.pki import ENGINE, records
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX, map_cas_to_issuers, publish_crl, put_pending_entry
from strongroom_node.engines.pki.engine import CERTIFICATE_PREFIX
from strongroom_node.engines.pki.inventory import build_index_keys, extract_indexed_names
from strongroom_node.engines.pki.paths import tidy
from strongroom_node.engines.pki.records import RevocationRecord
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.crl_builder import encode_entry
from strongroom_node.engines.pki.x509.serials import format_serial_key, generate_serial
from strongroom_node.sdk.crypto.certificates import encode_der
from strongroom_storage.crypto.entropy import random_bytes

FEW, MANY = 1_000, 1_000_000
BATCH = 1_000
DAY = 86_400
REQUEST_COUNT = 3_000
"""The first 200 requests after the store was filled in bulk take up to 1.4 times as long as all later ones."""

GROWTH_MAX = 1.2
PAGE_MS_MAX = 20.0
CRL_SECONDS_MAX = 0.3
READ_MS_MAX = 20.0


async def mount_ca(folder: Path) -> Mounted:
    """Mount a PKI engine with a root CA in a new store."""
    clock = FakeClock(time.time())
    store = open_store(folder, clock=clock)
    await store.start()
    key = random_bytes(32)
    await store.barrier.keyring.initialize(key)
    store.barrier.unseal(key)
    pki = Mounted(store, ENGINE, build_mount("pki"), clock)
    await pki.request("update", "root/generate/internal", {"common_name": "Root", "key_type": "ec", "ttl": "700h"})
    await pki.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})
    return pki


async def store_certificates(pki: Mounted, count: int, ttl: str, *, revoked: bool = False) -> None:
    """Store `count` certificates that expire after `ttl`, a thousand per second of the fake clock."""
    issued = await pki.body("update", "issue/r", {"common_name": "a.example.com", "ttl": ttl})
    template = x509.load_pem_x509_certificate(issued["certificate"].encode())
    der, number = encode_der(template), template.serial_number.to_bytes(20)
    serial_offset, not_after, names = (
        der.index(number),
        int(template.not_valid_after_utc.timestamp()),
        tuple(extract_indexed_names(ParsedCertificate(der))),
    )
    (ca_id,) = map_cas_to_issuers(pki.engine)
    for _ in range(count // BATCH):
        with pki.view.transaction() as tx:
            for serial in [generate_serial(pki.engine.now()) for _ in range(BATCH)]:
                key = format_serial_key(serial)
                if revoked:
                    revocation = RevocationRecord(ca_id=ca_id, time=pki.engine.now(), not_after=not_after)
                    tx.put(REVOKED_PREFIX + key, records.encode(revocation))
                    put_pending_entry(tx, ca_id, not_after, key, encode_entry(serial, pki.engine.now()))
                    continue
                stored = records.StoredCertificate(
                    certificate=der[:serial_offset] + serial.to_bytes(20) + der[serial_offset + 20 :], role="r"
                )
                tx.put(CERTIFICATE_PREFIX + key, records.encode(stored))
                for index_key in build_index_keys(not_after, key, names):
                    tx.put(index_key, b"")
        await tx.commit()
        pki.clock.advance(1)


async def measure_cpu_ms(*requests: Callable[[], Awaitable[Any]], times: int = REQUEST_COUNT) -> list[float]:
    """Return the median CPU time of each request. The requests alternate, so that noise affects all equally."""
    samples_by_request: list[list[float]] = [[] for _ in requests]
    for _ in range(times):
        for request, samples in zip(requests, samples_by_request, strict=True):
            began = time.process_time()
            await request()
            samples.append((time.process_time() - began) * 1000)
    return [statistics.median(samples) for samples in samples_by_request]


async def measure_latencies(background: asyncio.Task[Any], request: Callable[[], Awaitable[Any]]) -> list[float]:
    """Repeat a request until a background task completes. Return the process's CPU milliseconds during each one."""
    latencies = []
    while not background.done():
        began = time.process_time()
        await request()
        await asyncio.sleep(0)
        latencies.append((time.process_time() - began) * 1000)
    await background
    return latencies


def compute_p99(samples: Sequence[float]) -> float:
    return sorted(samples)[len(samples) * 99 // 100]


async def measure_stored(folder: Path, count: int) -> Iterator[tuple[str, float, float]]:
    """Return the figures for `count` stored certificates."""
    small, pki = await mount_ca(folder / "small"), await mount_ca(folder / "large")

    async def issue(engine: Mounted = pki) -> None:
        assert await engine.body("update", "issue/r", {"common_name": "b.example.com"}) is not None

    await store_certificates(small, FEW, "24h")
    await store_certificates(pki, count // 2, "1h")
    await store_certificates(pki, count // 2, "24h")
    before, after = await measure_cpu_ms(lambda: issue(small), issue)
    await small.store.close()
    (page,) = await measure_cpu_ms(
        lambda: pki.body("read", "inventory", {"name": "example.com", "limit": 100}), times=50
    )
    pki.clock.advance(2 * 3600)
    tidy_options = {"tidy_cert_store": True, "safety_buffer": "1m"}
    began = time.process_time()

    async def run_tidy() -> None:
        await pki.request("update", "tidy", tidy_options)
        while (await pki.body("read", "tidy-status"))["state"] == "Running":
            await tidy.run_periodic_tidy(pki.engine)

    latencies = await measure_latencies(asyncio.create_task(run_tidy()), issue)
    removed = (await pki.body("read", "tidy-status"))["cert_store_deleted_count"]
    assert removed >= count // 2, removed
    await pki.store.close()
    return iter(
        (
            ("issue, CPU ms with a thousand stored", before, 0.0),
            ("issue, CPU ms with all stored", after, before * GROWTH_MAX),
            ("a page of the inventory, CPU ms", page, PAGE_MS_MAX),
            ("certificates removed by tidy", removed, 0.0),
            ("tidy, CPU s including concurrent issuance", time.process_time() - began, 0.0),
            ("issue during tidy, p99 CPU ms of all work", compute_p99(latencies), 0.0),
        )
    )


async def measure_revoked(folder: Path, count: int) -> Iterator[tuple[str, float, float]]:
    """Return the figures for `count` revoked certificates."""
    pki = await mount_ca(folder)
    (ca_id,) = map_cas_to_issuers(pki.engine)
    for _ in range(count // 50_000):
        await store_certificates(pki, 50_000, "24h", revoked=True)
        await publish_crl(pki.engine, ca_id)
    issued = await pki.body("update", "issue/r", {"common_name": "a.example.com"})
    began = time.process_time()
    await pki.request("update", "revoke", {"serial_number": issued["serial_number"]})
    revoke_seconds = time.process_time() - began
    rebuild = asyncio.create_task(pki.request("read", "crl/rotate"))
    latencies = await measure_latencies(rebuild, lambda: pki.request("read", f"cert/{issued['serial_number']}"))
    response = await pki.request("read", "crl")
    assert response is not None
    assert response.stream is not None
    path, root = folder / "list.der", folder / "root.pem"
    path.write_bytes(b"".join([chunk async for chunk in response.stream.pieces]))
    root.write_bytes((await pki.request("read", "ca/pem")).raw.body)  # type: ignore[union-attr]  # there is one
    command = ["openssl", "crl", "-inform", "DER", "-in", path, "-noout", "-CAfile", root]
    result = subprocess.run(command, capture_output=True, text=True, check=True)
    assert "verify OK" in result.stderr, result.stderr
    await pki.store.close()
    return iter(
        (
            ("a revocation with a CRL rebuild, CPU s", revoke_seconds, CRL_SECONDS_MAX),
            ("bytes of the CRL, verified by openssl", path.stat().st_size, 0.0),
            ("reads during the rebuild, p99 CPU ms of all work", compute_p99(latencies), READ_MS_MAX),
        )
    )


async def measure_all(count: int) -> list[Figure]:
    figures: list[Figure] = []
    for measure in (measure_stored, measure_revoked):
        with tempfile.TemporaryDirectory(prefix="strongroom-authority-") as folder:
            figures += await measure(Path(folder), count)
    return figures


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="authority", description=__doc__)
    parser.add_argument("--many", type=int, default=MANY, help="the number of certificates")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    figures = asyncio.run(measure_all(options.many))
    method = (
        f"One process without a network, with {options.many:,} stored certificates, and then with as many revoked ones."
    )
    return report_figures("authority", "A large CA", method, machine, figures, write=not options.no_write)
