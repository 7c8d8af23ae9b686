"""Which requests start, wait or are rejected when more arrive than one loop iteration should handle."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest
from support.harness.edge import edge, message
from support.harness.node import running_node

from strongroom_cluster.forwarding.abandonment import ABANDON_CALLBACKS, abandon_task
from strongroom_node.core.scheduling.admission import BATCH_MAX, BATCH_MIN, RequestAdmission
from strongroom_node.sdk.concurrency.fair_queue import FairQueue
from strongroom_node.sdk.internal.overload import Overloaded
from strongroom_node.sdk.request import Operation, Request


class Process:
    """A process whose clocks advance only by the cost of its requests."""

    def __init__(self, cost=0.0):
        self.cost = cost
        self.now = 0.0
        self.started = []
        self.rejections = Counter()
        self.admission = RequestAdmission(
            lambda _queue, reason: self.rejections.update([reason]), lambda: self.now, lambda: self.now
        )

    async def run(self, request):
        self.started.append(request)
        self.now += self.cost
        await asyncio.sleep(0)

    async def handle(self, request):
        try:
            await (self.run(request) if self.admission.try_admit() else self.admission.run_in_turn(request, self.run))
        except Overloaded:
            return None
        return self.now

    def send(self, count=1, path="kv/a", token="app", remote_address="127.0.0.1"):
        request = Request(Operation.READ, path, token=token, remote_address=remote_address)
        return [asyncio.create_task(self.handle(request)) for _ in range(count)]


@pytest.mark.parametrize(("cost", "batch"), [(0.0001, BATCH_MAX), (0.1, BATCH_MIN)])
async def test_patient_batch_completes_in_short_iterations(cost, batch):
    process = Process(cost)
    results = asyncio.gather(*process.send(600))
    batches = []
    while not results.done():
        await asyncio.sleep(0)
        batches.append(len(process.started) - sum(batches))
    assert all(results.result())
    assert max(batches) == BATCH_MAX
    assert Counter(batches).most_common(1)[0][0] == batch
    assert not ABANDON_CALLBACKS


@pytest.mark.parametrize("cost", [0.001, 0.003])
async def test_third_batch_of_costly_requests_fits_a_short_iteration(cost):
    process = Process(cost)
    results = asyncio.gather(*process.send(600))
    batches = []
    while not results.done():
        await asyncio.sleep(0)
        batches.append(len(process.started) - sum(batches))
    assert [size for size in batches if size][2] * cost <= 0.0125


async def test_moderate_load_never_waits_even_on_a_slow_host():
    process = Process()
    for count in [*range(BATCH_MAX // 2 + 1)] * 3:
        assert all(process.admission.try_admit() for _ in range(count))
        process.now += 1
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("addresses", "other"),
    [
        (1, {"token": "other"}),
        (1, {"remote_address": "127.0.0.2"}),
        (250, {"path": "sys/mounts", "remote_address": "127.0.1.1"}),
        (250, {"path": "auth/userpass/login/admin", "remote_address": "127.0.1.1"}),
    ],
)
async def test_another_source_overtakes_a_flood(addresses, other):
    process = Process(0.0001)
    flood = [process.send(remote_address=f"127.0.0.{1 + number % addresses}")[0] for number in range(500)]
    *_, finished_at = await asyncio.gather(*flood, *process.send(**other))
    assert finished_at < 3.5 * BATCH_MAX * process.cost


@pytest.mark.parametrize(
    ("flood_path", "path"),
    [
        ("auth/approle/login", "auth/token/renew-self"),
        ("sys/internal/ui/mounts/kv", "sys/leases/renew"),
        ("sys/internal/ui/mounts/kv", "sys/renew/database/creds/a/b"),
    ],
)
async def test_renewal_overtakes_a_flood_below_the_same_prefix(flood_path, path):
    process = Process(0.0001)
    flood = [process.send(path=flood_path, remote_address=str(number))[0] for number in range(500)]
    *_, finished_at = await asyncio.gather(*flood, *process.send(path=path))
    assert finished_at < 3.5 * BATCH_MAX * process.cost


async def offer_load(process, load, **fields):
    """Send for 12 s from clients with a timeout of 2 s. Return the share of the capacity that the last 6 s served."""
    requests = []
    while process.now < 12:
        due_count = int(process.now * load / process.cost) + 1 - len(requests)
        requests += [(process.now, task) for task in process.send(due_count, **fields)]
        await asyncio.sleep(0)
        for sent_at, task in requests:
            if process.now > sent_at + 2:
                abandon_task(task)
    finished = [(sent_at, await task) for sent_at, task in requests]
    return sum(1 for sent_at, at in finished if at and 6 < at < min(12, sent_at + 2)) * process.cost / 6


@pytest.mark.parametrize("load", [1.5, 3])
async def test_capacity_goes_to_clients_that_still_wait(load):
    process = Process(0.03)
    assert await offer_load(process, load) > 0.6
    assert process.rejections["timeout"] > 0


@pytest.mark.parametrize("batch", [10, 300])
async def test_caller_below_the_capacity_is_not_rejected_for_cancelling_requests(batch):
    """Each batch takes 0.9 s of every second, and a third of its requests are cancelled after 0.3 s."""
    process = Process(0.9 / batch)
    for second in range(10):
        process.now = second
        tasks = process.send(batch)
        while process.now < second + 0.3:
            await asyncio.sleep(0)
        for task in tasks[::3]:
            abandon_task(task)
        assert all(await asyncio.gather(*tasks))


async def test_quota_requests_never_expire():
    process = Process(0.03)
    await offer_load(process, 3, path="sys/quotas/rate-limit/a")
    assert set(process.rejections) == {"disconnected"}


@pytest.mark.parametrize(("waited", "is_served"), [(0.4, True), (0.5, False)])
async def test_disconnect_drops_a_request_unless_it_may_be_a_half_close(waited, is_served):
    process = Process()
    tasks = process.send(200)
    await asyncio.sleep(0)
    process.now += waited
    abandon_task(tasks[-1])
    *_, result = await asyncio.gather(*tasks)
    assert bool(result) == is_served
    assert len(process.started) == 199 + is_served


async def test_early_disconnect_is_reported_again_to_the_next_wait():
    process = Process()
    reports = []

    async def wait(_request):
        ABANDON_CALLBACKS[asyncio.current_task()] = lambda: reports.append(True)
        await asyncio.sleep(0)
        ABANDON_CALLBACKS.pop(asyncio.current_task(), None)

    process.run = wait
    tasks = process.send(200)
    await asyncio.sleep(0)
    abandon_task(tasks[-1])
    await asyncio.gather(*tasks)
    assert reports == [True]


async def test_canceled_requests_do_not_block_the_queue():
    process = Process(0.0001)
    tasks = process.send(200)
    await asyncio.sleep(0)
    for task in tasks[BATCH_MAX:150]:
        task.cancel()
    assert all(await asyncio.gather(*tasks[150:]))
    assert len(process.started) == BATCH_MAX + 50


async def test_rejected_write_has_no_effect_and_keeps_its_connection(monkeypatch):
    admit = RequestAdmission.try_admit

    def exhaust(admission):
        while admit(admission):
            pass

    async with running_node() as node, edge(node.core) as server:
        client = await server.connect()
        with monkeypatch.context() as patch:
            patch.setattr(RequestAdmission, "try_admit", exhaust)
            patch.setattr(FairQueue, "expire", lambda queue, now: [queue.evict(now)])
            reply = await client.request(message("PUT", "/v1/cubbyhole/a", "X-Vault-Token: root", body=b'{"a":1}'))
        assert (reply.status, 2 <= int(reply["Retry-After"]) <= 5) == (503, True)
        assert (await client.get("/v1/cubbyhole/a", "X-Vault-Token: root")).status == 404


@pytest.mark.parametrize("is_sealed", [False, True])
async def test_request_is_routed_by_the_seal_state_at_its_turn(monkeypatch, is_sealed):
    """Without the forwarder, a standby that has just been unsealed would read with no read index."""
    forwarded = []

    async def forward(request):
        forwarded.append(request)

    async with running_node() as node:
        dispatcher = node.core.dispatcher
        barrier = SimpleNamespace(is_sealed=not is_sealed)
        monkeypatch.setattr(dispatcher, "_barrier", barrier)
        monkeypatch.setattr(dispatcher, "forwarder", SimpleNamespace(handle=forward))
        requests = [Request(Operation.READ, "auth/token/lookup-self", token="root") for _ in range(BATCH_MAX + 1)]
        responses = asyncio.gather(*map(dispatcher.handle, requests))
        await asyncio.sleep(0)
        barrier.is_sealed = is_sealed
        await responses
    assert any(request is requests[-1] for request in forwarded) != is_sealed


@pytest.mark.parametrize("path", ["/v1/sys/health", "/v1/sys/seal-status", "/ui/", "/unknown", "/v1/a/../b"])
async def test_requests_that_bypass_the_queue_are_paced_behind_other_connections(monkeypatch, path):
    monkeypatch.setattr("strongroom_node.http.server.context.BYPASS_BATCH_MAX", 2)
    targets = []
    async with running_node() as node, edge(node.core) as server:
        probe, *clients = [await server.connect() for _ in range(41)]
        statuses = [(await client.get(path)).status for client in clients]
        start_response = server.listener.responder.start_response
        monkeypatch.setattr(
            server.listener.responder,
            "start_response",
            lambda head, *rest: targets.append(head.target) or start_response(head, *rest),
        )
        await probe.get("/v1/sys/mounts")
        targets.clear()
        for client in clients:
            client.send(message("GET", path))
        probe.send(message("GET", "/v1/sys/leader"))
        batches = []
        while len(targets) <= len(clients):
            await asyncio.sleep(0)
            batches.append(targets.count(path) - sum(batches))
        assert [(await client.reply()).status for client in clients] == statuses
    assert max(batches) <= 2
    assert targets.index("/v1/sys/leader") < len(clients) // 2


async def test_expired_requests_are_rejected_in_batches(monkeypatch):
    monkeypatch.setattr(FairQueue, "expire", lambda queue, now: [queue.evict(now) for _ in range(len(queue))])
    process = Process()
    tasks = process.send(4 * BATCH_MAX)
    batches = []
    for _ in range(10):
        await asyncio.sleep(0)
        batches.append(process.rejections["timeout"] - sum(batches))
    assert list(filter(None, batches)) == [BATCH_MAX] * 3
    await asyncio.gather(*tasks)


async def test_empty_queue_lets_the_event_loop_sleep():
    clock_reads = []
    admission = RequestAdmission(print, read_cpu_seconds=lambda: clock_reads.append(True) or 0.0)
    assert all(admission.try_admit() for _ in range(BATCH_MAX))
    for _ in range(10):
        await asyncio.sleep(0)
    assert len(clock_reads) == 2  # before and after one iteration
