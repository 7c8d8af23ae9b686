"""Measure how long one request blocks the event loop: with a large collection, in a full tenant, or without a token."""

import argparse
import asyncio
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from support.costs.anonymous import TARGETS, run_public_node
from support.costs.collection_limits import ROW_CROWDS
from support.harness.faults.pauses import pauses
from support.harness.node import running_node
from support.samples.full_tenant import FullTenant

from benchmarks import results
from benchmarks.figures import Figure, report_figures
from strongroom_node.core.scheduling import thread_pool
from strongroom_node.http.response import encode_response
from strongroom_node.policy.limits import TENANT_BYTES_MAX
from strongroom_node.process.tuning import tune_interpreter

STALL_MS_MAX = 100
"""From this duration, the node logs a stall."""
ROUTINE_STALL_MS_MAX = 20
ROUTINE_REQUESTS = {
    **{
        kind: {f"{operation} {path}" for operation, path, *_ in ROW_CROWDS[kind].requests}
        for kind in (
            "entities",
            "groups",
            "members",
            "quotas",
            "mounts",
            "tokens",
            "secrets",
            "namespaces",
            "certificates",
            "users",
            "ssh-roles",
            "oidc-clients",
        )
    },
    "policies": {"list sys/policies/acl", "list sys/policy"},
    "cert-roles": {"list auth/cert/certs"},
    "oidc-providers": {"list identity/oidc/provider"},
    "mfa-enforcements": {"list identity/mfa/login-enforcement"},
}
"""The requests that a large installation sends every day, by kind. They have the lower target."""
ROUTINE_REQUESTS["members"].add("update identity/group/name/new")  # its body depends on the records
TENANT = "tenant"
ANONYMOUS = "anonymous"
REPORTED_REQUESTS = 3


def select_longest(kind: str, stall_seconds: dict[str, float]) -> list[Figure]:
    """Return the figures of the routine requests, and of the other requests with the longest stalls."""
    routine_names = ROUTINE_REQUESTS.get(kind, set())
    other_names = sorted(stall_seconds.keys() - routine_names, key=stall_seconds.__getitem__, reverse=True)
    targets = dict.fromkeys(sorted(routine_names), ROUTINE_STALL_MS_MAX)
    targets |= dict.fromkeys(other_names[:REPORTED_REQUESTS], STALL_MS_MAX)
    return [(f"{kind}: {name}, ms", stall_seconds[name] * 1000, target) for name, target in targets.items()]


async def measure(kind: str, count: int, folder: Path) -> list[Figure]:
    """Fill a namespace, enable auditing, and return the longest stalls of its administrator's requests."""
    stall_seconds: dict[str, float] = {}
    crowd = ROW_CROWDS[kind]
    async with running_node(folder=folder) as node:
        requests = await crowd.prepare(node, min(count, crowd.count))
        await node.request("update", "sys/audit/file", type="file", options={"file_path": "discard"})
        tune_interpreter()
        for numbered_name, send in requests.items():
            with pauses() as stalls:
                if (response := await send()) is not None:
                    encode_response("id", response)
            name = numbered_name.partition(" ")[2].removesuffix("/")
            stall_seconds[name] = max(stalls.longest, stall_seconds.get(name, 0.0))
    return select_longest(kind, stall_seconds)


async def measure_anonymous() -> list[Figure]:
    """Return the longest stalls of the targets that need no token."""
    figures: list[Figure] = []
    async with run_public_node() as stranger:
        for kind, list_targets in TARGETS.items():
            stall_seconds: dict[str, float] = {}
            targets = await list_targets(stranger)
            tune_interpreter()
            for target in targets:
                requests = list(target.iter_requests())
                with pauses() as stalls:
                    for request in requests:
                        await stranger.send(request)
                stall_seconds[str(target)] = stalls.longest
            figures += select_longest(f"{ANONYMOUS} {kind}", stall_seconds)
    return figures


async def measure_tenant(folder: Path) -> list[Figure]:
    """Return the longest stall of each request of a tenant that has reached all limits, and its peak memory."""
    figures: list[Figure] = []

    async def measure_requests(requests: list[tuple[Any, ...]]) -> None:
        for request in requests:
            with pauses() as stalls:
                encode_response("id", await tenant.send(*request))
            figures.append((f"{TENANT}: {request[0]} {request[1]}, ms", stalls.longest * 1000, STALL_MS_MAX))

    async with running_node(folder=folder) as node:
        tenant = FullTenant(node)
        await tenant.set_up()
        await node.request("update", "sys/audit/file", type="file", options={"file_path": "discard"})
        tune_interpreter()
        await measure_requests(tenant.list_policy_requests())
        await tenant.add_approvals()
        await measure_requests(tenant.list_approval_requests())
        async with tenant.subscribe() as write_secret:
            with pauses() as stalls:
                await write_secret()
        figures.append((f"{TENANT}: write with the most subscriptions, ms", stalls.longest * 1000, STALL_MS_MAX))
    async with running_node() as node:
        tenant = FullTenant(node)
        await tenant.set_up()
        peak_bytes = await tenant.measure_peak_bytes(tenant.list_policy_requests())
        figures.append((f"{TENANT}: peak memory, MiB", peak_bytes / 2**20, TENANT_BYTES_MAX >> 20))
    return figures


def iter_figures(kinds: Sequence[str], count: int) -> Iterator[Figure]:
    """Measure one kind at a time, so that its figures are printed even if a later kind fails."""
    for kind in kinds:
        if kind == ANONYMOUS:
            yield from asyncio.run(measure_anonymous())
            continue
        with tempfile.TemporaryDirectory(prefix="strongroom-stalls-") as folder:
            path = Path(folder)
            yield from asyncio.run(measure_tenant(path) if kind == TENANT else measure(kind, count, path))


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks stalls", description=__doc__)
    parser.add_argument("--records", type=int, default=10_000, help="the most records of each kind")
    kinds = [TENANT, ANONYMOUS, *ROW_CROWDS]
    parser.add_argument("--only", nargs="+", choices=kinds, default=kinds, help="the kinds of records")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    # The measured loop never sleeps, so on a busy machine it would starve threads of a lower priority.
    thread_pool.NICENESS = 0  # type: ignore[misc]  # the constant is final for the server
    figures = iter_figures(options.only, options.records)
    method = (
        f"The most CPU time of one event loop iteration in a request, with up to {options.records:,} records of a kind. "
        "Auditing and encoding the response are included. `tenant` has reached all limits on policies together."
    )
    return report_figures("stalls", "Event loop stalls", method, machine, figures, write=not options.no_write)
