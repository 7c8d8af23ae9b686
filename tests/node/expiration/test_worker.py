import asyncio
import time

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.harness.due_work import revoke_all_due
from support.harness.tokens import DAY, LIMITS, CallsPerIteration, TokenHarness

from strongroom_node.expiration import revocation as removal_module
from strongroom_node.expiration import schedule
from strongroom_node.expiration import tidy as tidy_module
from strongroom_node.expiration import worker as worker_module
from strongroom_node.lease_index.index import build_due_key
from strongroom_node.lease_index.lease import Lease, encode_lease
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.response import Response, Secret
from strongroom_node.tokens.record import encode_entry


async def test_worker_revokes_expired_leases_and_returns_the_next_due_time(harness):
    _, entry = await harness.token(ttl=DAY)
    first = (await harness.lease(entry, ttl=100)).secret.lease_id
    second = (await harness.lease(entry, ttl=200)).secret.lease_id
    next_due_time = await revoke_all_due(harness.worker)
    assert next_due_time == pytest.approx(harness.clock() + 100, abs=0.002)
    harness.clock.advance(100)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [first]
    harness.clock.advance(100)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [first, second]


async def test_expired_token_revokes_its_leases_and_those_of_its_children(harness):
    _, entry = await harness.token(ttl=50)
    _, child = await harness.token(entry, ttl=5000)
    lease_ids = {(await harness.lease(owner)).secret.lease_id for owner in (entry, child)}
    harness.clock.advance(50)
    await revoke_all_due(harness.worker)
    assert set(harness.revoked) == lease_ids
    assert harness.records() == []


async def test_new_process_revokes_overdue_leases_immediately(harness):
    _, entry = await harness.token(ttl=DAY)
    for _ in range(5):
        await harness.lease(entry, ttl=10)
    harness.clock.advance(11)
    harness.attach()
    await revoke_all_due(harness.worker)
    assert len(harness.revoked) == 5


async def test_lease_becomes_irrevocable_after_six_failed_attempts(harness):
    _, entry = await harness.token(ttl=DAY)
    lease_id = (await harness.lease(entry, ttl=10)).secret.lease_id
    harness.failing[lease_id] = RuntimeError("role does not exist")
    harness.clock.advance(10.002)
    delays = []
    for _ in range(20):
        next_due_time = await revoke_all_due(harness.worker)
        lease = harness.leases.get(lease_id)
        if lease.is_irrevocable:
            break
        delays.append(round(next_due_time - harness.clock()))
        harness.clock.now = next_due_time
        harness.attach()  # the count is in the store, not in the process
    assert delays == [10, 20, 40, 80, 160]
    assert lease.attempts == 6
    assert "role does not exist" in lease.error
    harness.clock.advance(10_000)
    assert await revoke_all_due(harness.worker) is not None  # the token's own expiry
    assert harness.leases.list_irrevocable()[0].id == lease_id


async def test_failed_revocation_succeeds_on_retry(harness):
    _, entry = await harness.token(ttl=DAY)
    lease_id = (await harness.lease(entry, ttl=10)).secret.lease_id
    harness.failing[lease_id] = RuntimeError("away")
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    harness.failing.clear()
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [lease_id]
    assert harness.leases.get(lease_id) is None


async def test_unresponsive_mount_does_not_block_the_others(harness, monkeypatch):
    monkeypatch.setattr(removal_module, "REVOCATION_TIMEOUT_SECONDS", 0.01)
    monkeypatch.setattr(schedule, "BATCH_SIZE_MAX", 4)
    monkeypatch.setattr(schedule, "QUEUED_MAX", 6)
    monkeypatch.setattr(worker_module, "BATCH_SIZE", 4)
    slow = Mount(uuid="u2", path="slow/", type="fake", accessor="slow_1")
    _, entry = await harness.token(ttl=DAY)
    for _ in range(10):
        await harness.lease(entry, path="slow/x", mount=slow, ttl=10)
    quick = [(await harness.lease(entry, ttl=20)).secret.lease_id for _ in range(3)]
    called = []

    async def revoke(lease):
        if lease.mount == "slow/":
            called.append(lease.id)
            await asyncio.Event().wait()
        harness.revoked.append(lease.id)

    harness.revoke_secret = revoke
    harness.clock.advance(21)
    await revoke_all_due(harness.worker)
    assert sorted(harness.revoked) == sorted(quick)
    assert len(called) == 4
    assert [harness.leases.get(f"slow/x/{name}").attempts for name in harness.leases.list_page("slow/x")] == [0] * 10


async def test_stale_entries_of_the_expiration_index_are_deleted(harness):
    _, entry = await harness.token(ttl=DAY)
    lease_id = (await harness.lease(entry, ttl=DAY)).secret.lease_id
    with harness.index.view.transaction() as tx:
        harness.index.set_due(tx, "gone/x", 0.0, 5.0)
        harness.index.set_due(tx, "gone/y", 0.0, 6.0, "hgone")
        harness.index.set_due(tx, lease_id, 0.0, 7.0)
        harness.index.set_due(tx, entry.lease_id, 0.0, 8.0, entry.key)
    await tx.commit()
    await revoke_all_due(harness.worker)
    assert harness.revoked == []
    assert harness.tokens.get_stored(entry.key) is not None
    assert len(harness.index.list_due(10)) == 2


@pytest.mark.integration
async def test_worker_wakes_when_an_earlier_expiry_is_registered(harness):
    _, entry = await harness.token(ttl=DAY)
    done = asyncio.Event()

    async def revoke(lease):
        harness.revoked.append(lease.id)
        done.set()

    harness.revoke_secret = revoke
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        task = group.create_task(harness.worker.run())
        await asyncio.sleep(0)
        response = await harness.lease(entry, ttl=100)
        await harness.leases.schedule_revocation(response.secret.lease_id)
        await done.wait()
        done.clear()
        second = await harness.lease(entry, ttl=100)
        await asyncio.sleep(0)
        await harness.tokens.revoke(entry.key)
        await done.wait()
        task.cancel()
    assert harness.revoked == [response.secret.lease_id, second.secret.lease_id]


async def test_sleeping_worker_wakes_to_revoke_a_new_lease_with_an_earlier_expiry(harness):
    _, entry = await harness.token(ttl=DAY)
    done = asyncio.Event()

    async def revoke(lease):
        done.set()

    harness.revoke_secret = revoke
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        task = group.create_task(harness.worker.run())
        await asyncio.sleep(0)
        await harness.lease(entry, ttl=0.05)
        await asyncio.sleep(0)
        harness.clock.advance(1)
        await done.wait()
        task.cancel()


async def test_worker_keeps_running_while_the_barrier_is_sealed(harness):
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        harness.barrier.seal()
        task = group.create_task(harness.worker.run())
        for _ in range(5):
            await asyncio.sleep(0)
        assert not task.done()
        task.cancel()


async def test_tidy_runs_in_the_background_one_at_a_time(harness):
    _, entry = await harness.token(ttl=DAY)
    lease_id = (await harness.lease(entry)).secret.lease_id
    with harness.index.view.transaction() as tx:
        tx.put("token/hgone/abc", b"gone/x")
        tx.put("id/auth/gone/hgone", encode_orphaned_token_lease())
        tx.for_view(harness.tokens.view).delete("id/" + entry.key)
    await tx.commit()
    assert harness.worker.start_tidy("leases")
    assert not harness.worker.start_tidy("leases")
    assert harness.worker.start_tidy("tokens")
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        task = group.create_task(harness.worker.run())
        while any(not key.startswith("lease/due/") for key in harness.records()):
            await asyncio.sleep(0.001)
        task.cancel()
    assert harness.revoked == [lease_id]
    harness.clock.advance(DAY)
    await revoke_all_due(harness.worker)
    assert harness.records() == []
    assert harness.worker.start_tidy("leases")


async def test_tidy_skips_corrupt_records(harness):
    _, broken = await harness.token(ttl=DAY)
    _, deleted = await harness.token(ttl=DAY)
    corrupt = (await harness.lease(broken)).secret.lease_id
    lost = (await harness.lease(deleted)).secret.lease_id
    tokens = harness.tokens.view.prefix
    with harness.barrier.view("").transaction() as tx:
        for key in (f"{tokens}id/{broken.key}", f"{tokens}accessor/broken", f"lease/id/{corrupt}"):
            tx.put(key, b"\xff")
        tx.delete(f"{tokens}id/{deleted.key}")
    await tx.commit()
    for target in ("leases", "tokens"):
        assert harness.worker.start_tidy(target)
    await harness.worker.run_until_idle()
    await revoke_all_due(harness.worker)
    assert harness.revoked == [lost]


async def test_lease_tidy_yields_to_the_event_loop(harness, monkeypatch):
    _, entry = await harness.token(ttl=DAY)
    for _ in range(20):
        await harness.lease(entry)
    monkeypatch.setattr(tidy_module, "PAGE_SIZE", 4)
    read = CallsPerIteration(harness.barrier.read)
    monkeypatch.setattr(harness.barrier, "read", read)
    tidy = tidy_module.LeaseTidy(harness.leases, harness.tokens, harness.index)
    assert await tidy.run() == 0
    assert 0 < max(read.counts) <= 4 * 4  # the lease, its token and two index entries


def encode_orphaned_token_lease():
    return encode_lease(Lease(id="auth/gone/hgone", path="auth/gone", token="hgone"))


async def test_expiry_scan_reads_due_leases_one_page_at_a_time(harness, monkeypatch):
    monkeypatch.setattr(worker_module, "BATCH_SIZE", 16)
    for _ in range(100):
        await harness.token(ttl=10)
    pages = []
    original = harness.index.list_due

    def page(limit, until, after):
        pages.append(limit)
        return original(limit, until, after)

    harness.index.list_due = page
    harness.clock.advance(11)
    await revoke_all_due(harness.worker)
    assert harness.records() == []
    assert set(pages) == {17}


@pytest.mark.integration
async def test_consecutive_expiries_are_batched_into_one_commit_per_interval(harness, monkeypatch):
    """Each round is a commit, which costs a cluster as much as dozens of requests.

    Scans start at least `SCAN_INTERVAL_SECONDS_MIN` apart, however slow the machine is.
    """
    interval = 0.05
    monkeypatch.setattr(worker_module, "SCAN_INTERVAL_SECONDS_MIN", interval)
    for ttl in range(1, 21):
        await harness.token(ttl=ttl)
    rounds = []
    original = harness.worker.scan_due

    async def scan():
        rounds.append(time.monotonic())
        return await original()

    harness.worker.scan_due = scan
    started_at = time.monotonic()  # not the first scan, which a busy machine can delay within its round
    task = asyncio.ensure_future(harness.worker.run())
    try:
        async with asyncio.timeout(60):
            while harness.records():
                harness.clock.advance(0.05)
                harness.index.notify_due()
                await asyncio.sleep(0)
    finally:
        task.cancel()
    timer_resolution = 0.001
    assert len(rounds) <= 1 + (rounds[-1] - started_at) / (interval - timer_resolution)


actions = st.lists(
    st.tuples(
        st.sampled_from(["lease", "lease", "renew", "revoke", "later", "pass", "sweep", "token"]), st.integers(1, 60)
    ),
    max_size=30,
)


@pytest.mark.integration
@settings(max_examples=25)
@given(actions)
def test_leases_match_the_reference_model(plan):
    asyncio.run(compare_with_model(plan))


async def compare_with_model(plan):
    """Run the plan against a model in which a lease exists until it is revoked or swept after its expiry."""
    harness = await TokenHarness.open()
    _, entry = await harness.token(ttl=10 * DAY)
    expiries, revoked = {}, set()

    def mark_swept():
        revoked.update(lease_id for lease_id, expiry in expiries.items() if expiry + 0.002 <= harness.clock())

    try:
        for action, number in plan:
            active = sorted(set(expiries) - revoked)
            chosen = active[number % len(active)] if active else None
            if action == "lease":
                expiries[(await harness.lease(entry, ttl=number)).secret.lease_id] = harness.clock() + number
            elif action == "pass":
                harness.clock.advance(number + 0.01)
            elif action == "sweep":
                await revoke_all_due(harness.worker)
                mark_swept()
            elif action == "token":
                await harness.token(ttl=number)
            elif chosen is not None and action == "renew" and expiries[chosen] > harness.clock():
                await harness.leases.renew(chosen, number, renew_secret, lambda _: LIMITS)
                expiries[chosen] = harness.clock() + number
            elif chosen is not None and action == "revoke":
                await harness.leases.revoke(chosen)
                revoked.add(chosen)
            elif chosen is not None and action == "later":
                await harness.leases.schedule_revocation(chosen)
                expiries[chosen] = 0.0
            assert {lease_id for lease_id in expiries if harness.leases.get(lease_id) is not None} == set(
                expiries
            ) - revoked
        assert sorted(harness.revoked) == sorted(revoked)
    finally:
        await harness.close()


async def renew_secret(lease, increment):
    return Response(secret=Secret(kind="creds", ttl=600.0))


async def test_corrupt_record_does_not_block_other_expirations(harness):
    _, broken = await harness.token(ttl=10)
    _, parent = await harness.token(ttl=10)
    _, child = await harness.token(parent, ttl=DAY)
    _, owner = await harness.token(ttl=DAY)
    corrupt = (await harness.lease(owner, ttl=10)).secret.lease_id
    good = (await harness.lease(owner, ttl=10)).secret.lease_id
    _, expiring = await harness.token(ttl=10)
    with harness.barrier.view("").transaction() as tx:
        for key in (f"token/id/{broken.key}", f"token/id/{child.key}", f"lease/id/{corrupt}"):
            tx.put(key, b"\xff")
    await tx.commit()
    harness.clock.advance(11)
    next_due_time = await revoke_all_due(harness.worker)
    assert next_due_time > harness.clock() + 60
    assert harness.revoked == [good]
    assert harness.tokens.get_stored(expiring.key) is None


def test_lease_repr_omits_its_secret_data(harness):
    assert "s3cret" not in repr(Lease(id="x", path="x", internal={"password": "s3cret"}))


async def test_leases_stored_by_the_first_release_are_revoked(harness):
    """The records have that release's format: one expires, one is irrevocable, and one was revoked with its token."""
    _, entry = await harness.token(ttl=DAY)
    now = harness.clock()
    common = {
        "path": "db/creds/app",
        "token": entry.key,
        "kind": "creds",
        "mount": "db/",
        "mount_accessor": "fake_1234",
    }
    times = {"issue_time": now, "expire_time": now + 100, "ttl": 100.0, "renewable": True}
    stored = {
        "db/creds/app/ends": {"due": now + 100},
        "db/creds/app/given-up": {"attempts": 6, "error": "away", "is_irrevocable": True},
        "db/creds/app/revoked": {"due": 1.0},
    }
    with harness.index.view.transaction() as tx:
        for lease_id, extra_fields in stored.items():
            tx.put("id/" + lease_id, msgspec.msgpack.encode({"id": lease_id, **common, **times, **extra_fields}))
            if "due" in extra_fields:
                tx.put("due/" + build_due_key(extra_fields["due"], lease_id), b"")
        tx.put("irrevocable/db/creds/app/given-up", b"")
    await tx.commit()
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        task = group.create_task(harness.worker.run())
        while len(harness.revoked) < 2:
            await asyncio.sleep(0.001)
        assert sorted(harness.revoked) == ["db/creds/app/given-up", "db/creds/app/revoked"]
        harness.clock.advance(99)
        await harness.worker.scan_due()
        assert len(harness.revoked) == 2
        harness.clock.advance(1.01)
        while harness.leases.list_page("db"):
            harness.index.notify_due()
            await asyncio.sleep(0.001)
        task.cancel()
    assert len(harness.revoked) == 3


async def test_resumed_revoke_orphan_does_not_revoke_the_children(harness):
    _, parent = await harness.token(ttl=10)
    child, _ = await harness.token(parent)
    with harness.tokens.view.transaction() as tx:
        tx.put("id/" + parent.key, encode_entry(msgspec.structs.replace(parent, revoked="spare")))
    await tx.commit()
    harness.clock.advance(10)
    await revoke_all_due(harness.worker)
    assert harness.tokens.get_stored(parent.key) is None
    assert harness.tokens.lookup(child).is_orphan


async def test_scan_that_finds_nothing_due_does_not_request_another_scan(harness):
    await harness.token(ttl=DAY)
    notified_times = []
    harness.index.set_listener(notified_times.append)
    await harness.worker.scan_due()
    assert notified_times == []
