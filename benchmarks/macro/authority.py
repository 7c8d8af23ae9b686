"""One authority with a million certificates, and one with a million revoked ones: what a request, a list and tidying cost then.

One process without a network. Everything is told in CPU time. The certificates are written to the store
as issuing writes them, but signed once: only their serial numbers differ.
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
from support.harness.mounted import Clock, Mounted, a_mount

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_cluster.store import open_store
from strongroom_node.engines.pki import ENGINE, records
from strongroom_node.engines.pki.crl_publisher import REVOKED, map_cas_to_issuers, publish_crl, put_pending_entry
from strongroom_node.engines.pki.engine import CERTIFICATES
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
ASKED = 3_000
"""The first 200 requests after the store was filled in bulk take up to 1.4 times as long as all later ones."""

GROWTH_MAX = 1.2
PAGE_MS_MAX = 20.0
LIST_SECONDS_MAX = 0.3
TURN_MS_MAX = 20.0


async def mounted(folder: Path) -> Mounted:
    """An authority in a store of its own."""
    clock = Clock(time.time())
    store = open_store(folder, clock=clock)
    await store.start()
    key = random_bytes(32)
    await store.barrier.keyring.initialize(key)
    store.barrier.unseal(key)
    pki = Mounted(store, ENGINE, a_mount("pki"), clock)
    await pki.request("update", "root/generate/internal", {"common_name": "Root", "key_type": "ec", "ttl": "700h"})
    await pki.request("update", "roles/r", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})
    return pki


async def add(pki: Mounted, count: int, ttl: str, *, revoked: bool = False) -> None:
    """Store so many certificates that end after `ttl`, a thousand in each second."""
    made = await pki.body("update", "issue/r", {"common_name": "a.example.com", "ttl": ttl})
    known = x509.load_pem_x509_certificate(made["certificate"].encode())
    der, number = encode_der(known), known.serial_number.to_bytes(20)
    at, ends, names = (
        der.index(number),
        int(known.not_valid_after_utc.timestamp()),
        tuple(extract_indexed_names(ParsedCertificate(der))),
    )
    (authority,) = map_cas_to_issuers(pki.engine)
    for _ in range(count // BATCH):
        with pki.view.transaction() as tx:
            for serial in [generate_serial(pki.engine.now()) for _ in range(BATCH)]:
                key = format_serial_key(serial)
                if revoked:
                    note = RevocationRecord(authority=authority, time=pki.engine.now(), ends=ends)
                    tx.put(REVOKED + key, records.encode(note))
                    put_pending_entry(tx, authority, ends, key, encode_entry(serial, pki.engine.now()))
                    continue
                stored = records.StoredCertificate(
                    certificate=der[:at] + serial.to_bytes(20) + der[at + 20 :], role="r"
                )
                tx.put(CERTIFICATES + key, records.encode(stored))
                for one in build_index_keys(ends, key, names):
                    tx.put(one, b"")
        await tx.commit()
        pki.clock.advance(1)


async def cpu_ms(*asks: Callable[[], Awaitable[Any]], times: int = ASKED) -> list[float]:
    """CPU time of each kind of request, the median of many. They take turns, so that a slow minute hits all."""
    spent: list[list[float]] = [[] for _ in asks]
    for _ in range(times):
        for ask, own in zip(asks, spent, strict=True):
            began = time.process_time()
            await ask()
            own.append((time.process_time() - began) * 1000)
    return [statistics.median(own) for own in spent]


async def turns(until: "asyncio.Task[Any]", ask: Callable[[], Awaitable[Any]]) -> list[float]:
    """How long each request took while something else went on: CPU time of everything that came between, in ms."""
    found = []
    while not until.done():
        began = time.process_time()
        await ask()
        await asyncio.sleep(0)
        found.append((time.process_time() - began) * 1000)
    await until
    return found


def p99(found: Sequence[float]) -> float:
    """What 99 of 100 do not exceed."""
    return sorted(found)[len(found) * 99 // 100]


async def stored(folder: Path, many: int) -> Iterator[tuple[str, float, float]]:
    """With many stored certificates: figures with their bounds, 0 for none."""
    small, pki = await mounted(folder / "small"), await mounted(folder / "large")

    async def issue(by: Mounted = pki) -> None:
        assert await by.body("update", "issue/r", {"common_name": "b.example.com"}) is not None

    await add(small, FEW, "24h")
    await add(pki, many // 2, "1h")
    await add(pki, many // 2, "24h")
    before, after = await cpu_ms(lambda: issue(small), issue)
    await small.store.close()
    (page,) = await cpu_ms(lambda: pki.body("read", "inventory", {"name": "example.com", "limit": 100}), times=50)
    pki.clock.advance(2 * 3600)
    wanted = {"tidy_cert_store": True, "safety_buffer": "1m"}
    began = time.process_time()

    async def tidied() -> None:
        await pki.request("update", "tidy", wanted)
        while (await pki.body("read", "tidy-status"))["state"] == "Running":
            await tidy.run_periodic_tidy(pki.engine)

    waited = await turns(asyncio.create_task(tidied()), issue)
    removed = (await pki.body("read", "tidy-status"))["cert_store_deleted_count"]
    assert removed >= many // 2, removed
    await pki.store.close()
    return iter(
        (
            ("issue, CPU ms with a thousand stored", before, 0.0),
            ("issue, CPU ms with all stored", after, before * GROWTH_MAX),
            ("a page of the inventory, CPU ms", page, PAGE_MS_MAX),
            ("certificates removed by tidy", removed, 0.0),
            ("tidy, CPU s including concurrent issuance", time.process_time() - began, 0.0),
            ("issue during tidy, p99 CPU ms of all work", p99(waited), 0.0),
        )
    )


async def revoked(folder: Path, many: int) -> Iterator[tuple[str, float, float]]:
    """With many revoked certificates."""
    pki = await mounted(folder)
    (authority,) = map_cas_to_issuers(pki.engine)
    for _ in range(many // 50_000):
        await add(pki, 50_000, "24h", revoked=True)
        await publish_crl(pki.engine, authority)
    made = await pki.body("update", "issue/r", {"common_name": "a.example.com"})
    began = time.process_time()
    await pki.request("update", "revoke", {"serial_number": made["serial_number"]})
    alone = time.process_time() - began
    again = asyncio.create_task(pki.request("read", "crl/rotate"))
    waited = await turns(again, lambda: pki.request("read", f"cert/{made['serial_number']}"))
    response = await pki.request("read", "crl")
    assert response is not None
    assert response.stream is not None
    path, root = folder / "list.der", folder / "root.pem"
    path.write_bytes(b"".join([piece async for piece in response.stream.pieces]))
    root.write_bytes((await pki.request("read", "ca/pem")).raw.body)  # type: ignore[union-attr]  # there is one
    command = ["openssl", "crl", "-inform", "DER", "-in", path, "-noout", "-CAfile", root]
    shown = subprocess.run(command, capture_output=True, text=True, check=True)
    assert "verify OK" in shown.stderr, shown.stderr
    await pki.store.close()
    return iter(
        (
            ("a revocation with a CRL rebuild, CPU s", alone, LIST_SECONDS_MAX),
            ("bytes of the CRL, verified by openssl", path.stat().st_size, 0.0),
            ("reads during the rebuild, p99 CPU ms of all work", p99(waited), TURN_MS_MAX),
        )
    )


async def measure_all(many: int) -> list[Figure]:
    figures: list[Figure] = []
    for measure in (stored, revoked):
        with tempfile.TemporaryDirectory(prefix="strongroom-authority-") as folder:
            figures += await measure(Path(folder), many)
    return figures


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="authority", description=__doc__)
    parser.add_argument("--many", type=int, default=MANY, help="how many certificates")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    figures = asyncio.run(measure_all(options.many))
    method = (
        f"One process without a network, with {options.many:,} stored certificates, and then with as many revoked ones."
    )
    return report_figures("authority", "A large CA", method, machine, figures, write=not options.no_write)
