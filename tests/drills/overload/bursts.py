"""Overload drills for the event loop: cheap requests over TLS, from Go clients that time out and reconnect.

The load is a multiple of the capacity that was measured just before. Several nodes run behind HAProxy with the
configuration from `deploy/`. Each probe opens a new connection.
"""

import asyncio
import json
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, replace

import aiohttp
from drills.stage import Drill
from drills.stalls import count_leaderships, list_slow_events
from drills.tls import add_audited_tls_listeners
from support.harness.clusters.balancers import HAProxy
from support.harness.open_loop.generator import (
    SERVER_PREFIX,
    OpenLoop,
    build_generator,
    running_balancer,
    slow_down_servers,
)

BASE_LOAD = 0.4
BURST_LOAD = 1.5
LEAD_SECONDS = 3
RECOVERY_SECONDS_MAX = 15
TAIL_SECONDS = RECOVERY_SECONDS_MAX + 3
PROBE_INTERVAL_SECONDS = 0.25
STORM_LOGINS = 60
PATIENT_WORKER_SECONDS = 8

SETUP = (
    ("sys/mounts/kv", {"type": "kv"}),
    ("kv/a", {"value": "x" * 1024}),
    ("sys/policies/acl/app", {"policy": 'path "kv/*" { capabilities = ["create", "read", "update"] }'}),
    ("sys/auth/people", {"type": "userpass"}),
    ("auth/people/users/admin", {"password": "right"}),
)
READ = ("kv/a",)
WRITE = ("kv/w{}", "PUT", '{"value": "x"}')
COSTLY_WRITE = ("kv/w{}", "PUT", json.dumps({f"field{number}": "x" for number in range(500)}))
"""A write that lowers the capacity in place of busy programs, because the audit log hashes each field.

Retries triple the dials, which saturate the CPU of the generator and HAProxy unless the capacity is very low. Enough
busy programs for that would make a probe's login take half of its timeout without any overload.
"""
LOGIN = ("auth/people/login/admin", "POST", '{"password": "right"}')
# Each probe is a path, a body and a timeout in seconds.
PROBES = {
    "health": ("sys/health?standbyok=true", None, 2),
    "read": ("kv/a", None, 2),
    "login": ("auth/people/login/admin", {"password": "right"}, 5),
}


@dataclass(frozen=True)
class Burst:
    """With one address, the probes and the load balancer's checks share it with the load."""

    name: str
    seconds: int = 5
    addresses: int = 1
    request: tuple[str, ...] = READ
    retries: int = 0


BURSTS = (
    Burst("reads"),
    Burst("fleet", addresses=200),
    Burst("writes", request=WRITE),
    Burst("retries", seconds=10, request=COSTLY_WRITE, retries=2),
    Burst("sustained", seconds=20),
)


def prepare(drill: Drill, workers: int = 0) -> None:
    has_balancer = len(drill.cluster.nodes) > 1
    add_audited_tls_listeners(drill, 'proxy_protocol_behavior = "use_always"' if has_balancer else "")
    for node in drill.cluster:
        node.prefix = SERVER_PREFIX
        node.environment["VAULT_WORKERS"] = str(workers)


def count_server_processes(drill: Drill) -> int:
    return sum(1 + int(node.environment["VAULT_WORKERS"]) for node in drill.cluster)


def start_balancer(drill: Drill) -> HAProxy:
    endpoints = [f"{node.host}:{node.tls[0]}" for node in drill.cluster]
    return drill.closing.enter_context(running_balancer(drill.cluster.folder, endpoints, count_server_processes(drill)))


async def run_probe(drill: Drill, port: int, name: str, seconds: float) -> Counter[str]:
    """Start requests on a fixed schedule, so that an outage counts with its whole duration."""
    path, body, timeout_seconds = PROBES[name]
    context = drill.cluster["n0"].tls[1]
    headers = {} if body else {"X-Vault-Token": drill.cluster.token}
    interval = 2.0 if body else PROBE_INTERVAL_SECONDS  # a password hash takes a noticeable part of the capacity

    async def send_later(delay: float) -> str:
        await asyncio.sleep(delay)
        try:
            async with (
                asyncio.timeout(timeout_seconds),
                aiohttp.ClientSession(f"https://127.0.0.1:{port}", headers=headers) as session,
                session.request(
                    "POST" if body else "GET", f"/v1/{path}", json=body, ssl=context, server_hostname="localhost"
                ) as response,
            ):
                return "served" if response.status == 200 else f"status {response.status}"
        except (TimeoutError, aiohttp.ClientError) as error:
            return type(error).__name__

    return Counter(await asyncio.gather(*(send_later(n * interval) for n in range(int(seconds / interval)))))


def run_bystander(load: OpenLoop, seconds: int) -> Counter[str]:
    """Send a few of the load's requests with its TLS library, but from other addresses and with Vault's timeout."""
    bystander = replace(load, addresses=2 if load.addresses == 1 else 1, timeout=60, retries=0)
    return sum(bystander.run((seconds, 1 / PROBE_INTERVAL_SECONDS)), Counter())


async def run_burst(drill: Drill, load: OpenLoop, burst: Burst) -> int:
    """Send one burst, and return the number of its requests that were sent but not served."""
    capacity = await asyncio.to_thread(load.measure_capacity)
    base_rate = BASE_LOAD * capacity
    phases = (LEAD_SECONDS, base_rate), (burst.seconds, BURST_LOAD * capacity), (TAIL_SECONDS, base_rate)
    burst_end = LEAD_SECONDS + burst.seconds
    seconds, *probes = await asyncio.gather(
        asyncio.to_thread(load.run, *phases),
        asyncio.to_thread(run_bystander, replace(load, token=drill.cluster.token), burst_end + 5),
        *(run_probe(drill, load.ports[0], name, burst_end + 5) for name in PROBES),
    )
    outcomes = sum(seconds, Counter())
    tail = enumerate(seconds[burst_end:], 1)
    recovery_seconds = max((number for number, second in tail if second["served"] < 0.9 * second.total()), default=0)
    goodput = sum(second["served"] for second in seconds[LEAD_SECONDS:burst_end]) / burst.seconds / capacity
    probe_share = min(probe["served"] / probe.total() for probe in probes)
    drill.log(f"{burst.name}: capacity {capacity:.0f}/s, {dict(outcomes)}, probes {[dict(probe) for probe in probes]}")
    drill.log(f"served each second: {[second['served'] for second in seconds]}")
    drill.report.figures |= {
        f"{burst.name} % of capacity": round(100 * goodput),
        f"{burst.name} not sent": outcomes["not sent"],
        f"{burst.name} recovery s": recovery_seconds,
        f"{burst.name} % of probes": round(100 * probe_share),
    }
    assert recovery_seconds <= RECOVERY_SECONDS_MAX, f"{burst.name}: the cluster did not recover"
    assert probe_share >= 0.9, f"{burst.name}: other clients were not served"
    assert not any(outcome.startswith("status") for outcome in outcomes), f"{burst.name}: a request failed"
    return outcomes.total() - outcomes["served"] - outcomes["not sent"]


def run_patient_batch(load: OpenLoop, count: float = 0) -> None:
    """Send a number of requests in one second, from clients that wait for them. The default is three seconds' work."""
    (outcomes,) = load.run((1, count or 3 * load.measure_capacity()))
    assert set(outcomes) == {"served"}, f"a batch of patient clients did not complete: {dict(outcomes)}"


def run_patient_workers(load: OpenLoop) -> None:
    """Keep one and a half seconds' work in flight, so that the queue stands although no client times out."""
    workers = replace(load, closed_loop_clients=round(1.5 * load.measure_capacity()))
    outcomes = sum(workers.run((PATIENT_WORKER_SECONDS, 0)), Counter())
    assert set(outcomes) == {"served"}, f"patient workers were not served: {dict(outcomes)}"


@contextmanager
def log_raft_events(drill: Drill) -> Iterator[None]:
    """Log what could explain an election during the block. The end of a node's log shows only its stalls."""
    offsets = {node.name: len(node.log) for node in drill.cluster}
    try:
        yield
    finally:
        for node in drill.cluster:
            for line in node.log[offsets[node.name] :].splitlines():
                if "storage.raft: " in line or "stall reporter" in line:
                    drill.log(f"{node.name}: {line}")


async def overload_loop(drill: Drill) -> None:
    """Send bursts of 150 % of the capacity on top of a steady load. Service must return when each burst ends."""
    cluster = drill.cluster
    program = build_generator(cluster.folder)
    leader = await drill.leader()
    balancer = start_balancer(drill) if len(cluster.nodes) > 1 else None
    port = balancer.port if balancer else leader.tls[0]
    for path, fields in SETUP:
        cluster.root(leader, "POST", path, fields)
    token = cluster.root(leader, "POST", "auth/token/create", {"policies": ["app"]}).body["auth"]["client_token"]
    process_count = count_server_processes(drill)
    OpenLoop(program, [port], token, *READ).measure_capacity()  # a cold cluster's capacity is too low to cause overload
    leaderships = count_leaderships(drill)
    unserved_count = 0
    with log_raft_events(drill):
        for number in drill.rounds():
            burst = BURSTS[number % len(BURSTS)]
            load = OpenLoop(program, [port], token, *burst.request, addresses=burst.addresses, retries=burst.retries)
            with nullcontext() if burst.request is COSTLY_WRITE else slow_down_servers(process_count):
                unserved_count += await run_burst(drill, load, burst)
        assert unserved_count, "there was no overload, so the drill has shown nothing"
        drill.closing.enter_context(slow_down_servers(process_count))
        for request, addresses, count in ((READ, 20, 0), (WRITE, 1, 0), (LOGIN, 1, STORM_LOGINS)):
            patient_load = OpenLoop(program, [port], token, *request, addresses=addresses, timeout=60)
            await asyncio.to_thread(run_patient_batch, patient_load, count)
        await asyncio.to_thread(run_patient_workers, OpenLoop(program, [port], token, *WRITE, timeout=60))
    assert count_leaderships(drill) == leaderships, "the overload caused an election"
    slow_events = list_slow_events(drill.cluster)
    assert not slow_events, f"a busy node counted as slow: {slow_events}"
    if balancer:
        outages = re.findall(r"Server nodes/.* is DOWN[^.]*", balancer.log.read_text())
        assert not outages, f"HAProxy took a node out of service: {outages}"
