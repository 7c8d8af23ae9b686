import asyncio
import hashlib

import pytest
from support.harness.due_work import revoke_all_due
from support.harness.tokens import LIMITS, CallsPerIteration

from strongroom_node.expiration import intents
from strongroom_node.expiration.revocation import SLICE_SIZE
from strongroom_node.expiration.tidy import LeaseTidy
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, SystemUnreachable
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.response import Response, Secret
from strongroom_node.tokens.ttl import TTLLimits
from strongroom_storage.crypto.entropy import random_base62


async def renew_secret(lease, increment):
    return Response(secret=Secret(kind="creds", ttl=600.0, max_ttl=lease.max_ttl))


async def test_lease_id_is_prefixed_with_the_request_path(harness):
    _, entry = await harness.token()
    response = await harness.lease(entry)
    lease_id = response.secret.lease_id
    assert lease_id.startswith("db/creds/app/")
    assert len(lease_id.rpartition("/")[2]) == 28
    lease = harness.leases.get(lease_id)
    assert (lease.ttl, lease.expire_time - harness.clock(), lease.renewable) == (600.0, 600.0, True)
    assert harness.leases.list_page("db/creds") == ["app/"]
    assert harness.leases.list_page("db/creds/app/") == [lease_id.rpartition("/")[2]]


async def test_lease_ids_sort_by_creation_time(harness):
    _, entry = await harness.token()
    names = []
    for _ in range(5):
        names.append((await harness.lease(entry)).secret.lease_id.rpartition("/")[2])
        harness.clock.advance(0.002)  # two milliseconds, because float rounding may lose part of one
    assert names == sorted(names)
    assert harness.index.view.list_page(f"token/{entry.key}") == names


async def test_revoking_a_lease_with_a_legacy_id_format_leaves_no_records(harness, monkeypatch):
    monkeypatch.setattr(intents, "generate_lease_id", lambda path, _now: f"{path}/{random_base62(24)}")
    _, entry = await harness.token()
    before = harness.records()
    lease_id = (await harness.lease(entry)).secret.lease_id
    assert harness.index.view.list_page(f"token/{entry.key}") == [hashlib.sha256(lease_id.encode()).hexdigest()[:40]]
    await harness.leases.revoke(lease_id)
    assert harness.records() == before


async def test_excessive_lease_ttl_is_capped_with_a_warning(harness):
    _, entry = await harness.token()
    response = await harness.lease(entry, limits=TTLLimits(60, 120), ttl=600)
    assert response.secret.ttl == 120
    assert "capped accordingly" in response.warnings[0]
    assert (await harness.lease(entry, limits=TTLLimits(60, 120), ttl=0)).secret.ttl == 60


async def test_revoked_token_gets_no_lease(harness):
    _, entry = await harness.token()
    await harness.tokens.revoke(entry.key)
    with pytest.raises(PermissionDenied):
        await harness.lease(entry)
    assert harness.records() == []


async def test_intent_is_rejected_for_a_missing_token_or_a_token_on_its_last_use(harness):
    _, entry = await harness.token(num_uses=1)
    used = await harness.tokens.consume_use(entry)
    with pytest.raises(BadRequest, match="token had one use left"):
        harness.prepare_intent(used)
    with pytest.raises(PermissionDenied):
        harness.prepare_intent(None)


async def test_lease_of_a_batch_token_is_bounded_by_the_token_and_its_parent(harness):
    _, parent = await harness.token()
    _, entry = await harness.token(parent, type="batch", ttl=100)
    response = await harness.lease(entry)
    assert response.secret.ttl == 100
    harness.clock.advance(50)
    renewed = await harness.leases.renew(response.secret.lease_id, 600, renew_secret, lambda _: LIMITS)
    assert renewed.secret.ttl == 50
    await harness.tokens.revoke(parent.key)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [response.secret.lease_id]


async def test_renewal_increment_counts_from_now_and_is_capped_by_max_ttl(harness):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry, max_ttl=1000)).secret.lease_id
    harness.clock.advance(500)
    renewed = await harness.leases.renew(lease_id, 100, renew_secret, lambda _: LIMITS)
    assert renewed.secret.ttl == 100
    assert harness.leases.get(lease_id).last_renewal == harness.clock()
    renewed = await harness.leases.renew(lease_id, 0, renew_secret, lambda _: LIMITS)
    assert renewed.secret.ttl == 500
    assert len(harness.index.list_due(10)) == 2
    harness.clock.advance(499.5)
    renewed = await harness.leases.renew(lease_id, 0, renew_secret, lambda _: LIMITS)
    assert 0 < harness.leases.get(lease_id).expire_time - harness.clock() <= 0.5
    harness.clock.advance(0.5)
    with pytest.raises(BadRequest, match="lease expired"):
        await harness.leases.renew(lease_id, 0, renew_secret, lambda _: LIMITS)


@pytest.mark.parametrize("lease_id", ["nothing/here", "", "/", "a/../b", "x" * 600, "a//"])
async def test_unknown_lease_is_ignored_by_revoke_and_rejected_by_renew(harness, lease_id):
    assert harness.leases.get(lease_id) is None
    await harness.leases.revoke(lease_id)
    with pytest.raises(BadRequest, match="lease not found"):
        await harness.leases.renew(lease_id, 0, renew_secret, lambda _: LIMITS)


async def test_non_renewable_and_token_leases_cannot_be_renewed(harness):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry, renewable=False)).secret.lease_id
    with pytest.raises(BadRequest, match="lease is not renewable"):
        await harness.leases.renew(lease_id, 0, renew_secret, lambda _: LIMITS)
    with pytest.raises(BadRequest, match="tokens cannot be renewed through this endpoint"):
        await harness.leases.renew(entry.lease_id, 0, renew_secret, lambda _: LIMITS)


async def test_token_lease_has_the_expiry_of_its_token_and_revoking_it_revokes_the_token(harness):
    token, entry = await harness.token(ttl=100)
    lease = harness.leases.get(entry.lease_id)
    assert (lease.issue_time, lease.expire_time, lease.renewable) == (entry.creation_time, entry.expire_time, True)
    await harness.leases.revoke(entry.lease_id)
    assert harness.tokens.lookup(token) is None
    assert harness.leases.get(entry.lease_id) is None
    assert harness.records() == []


async def test_failed_revocation_keeps_the_lease_unless_forced(harness):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry)).secret.lease_id
    harness.failing[lease_id] = RuntimeError("database is away")
    lease = harness.leases.get(lease_id)
    with pytest.raises(RuntimeError):
        await harness.leases.revoke(lease_id)
    assert harness.leases.get(lease_id) == lease
    await harness.leases.revoke(lease_id, force=True)
    assert harness.leases.get(lease_id) is None
    assert harness.revoked == []
    second = (await harness.lease(entry)).secret.lease_id
    await harness.leases.revoke(second)
    assert harness.revoked == [second]


async def test_cancelled_revocation_is_retried(harness):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry)).secret.lease_id
    before = harness.leases.get(lease_id)
    started = asyncio.Event()

    async def revoke_then_hang(lease):
        harness.revoked.append(lease.id)
        started.set()
        await asyncio.Event().wait()

    harness.revoke_secret = revoke_then_hang
    request = asyncio.ensure_future(harness.leases.revoke(lease_id))
    await started.wait()
    request.cancel()
    await asyncio.wait([request])
    del harness.revoke_secret
    assert harness.leases.get(lease_id).due < before.due
    harness.clock.advance(70)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [lease_id, lease_id]
    assert harness.leases.get(lease_id) is None


async def test_revocation_with_a_lost_response_is_retried(harness):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry)).secret.lease_id
    harness.failing[lease_id] = SystemUnreachable("the connection was cut")
    with pytest.raises(SystemUnreachable):
        await harness.leases.revoke(lease_id)
    del harness.failing[lease_id]
    harness.clock.advance(70)
    await revoke_all_due(harness.worker)
    assert harness.revoked == [lease_id]
    assert harness.leases.get(lease_id) is None


async def test_revocations_of_one_lease_never_overlap(harness):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry)).secret.lease_id
    started, resume, running = asyncio.Event(), asyncio.Event(), []

    async def revoke_when_resumed(lease):
        running.append(lease.id)
        assert len(running) == 1
        started.set()
        await resume.wait()
        running.clear()
        harness.revoked.append(lease.id)

    harness.revoke_secret = revoke_when_resumed
    first = asyncio.ensure_future(harness.leases.revoke(lease_id))
    await started.wait()
    others = [asyncio.ensure_future(harness.leases.revoke(lease_id)) for _ in range(3)]
    await asyncio.sleep(0)
    resume.set()
    await asyncio.gather(first, *others)
    assert harness.revoked[0] == lease_id
    assert harness.leases.get(lease_id) is None


async def test_revoke_prefix_matches_whole_segments(harness):
    _, entry = await harness.token()
    ann = (await harness.lease(entry, path="db/creds/ann")).secret.lease_id
    anna = (await harness.lease(entry, path="db/creds/anna")).secret.lease_id
    await harness.leases.revoke_prefix("db/creds/ann")
    assert harness.revoked == [ann]
    assert harness.leases.get(anna) is not None
    await harness.leases.revoke_prefix(anna)
    assert harness.revoked == [ann, anna]


async def test_revoke_prefix_pages_through_tokens_and_secrets(harness, monkeypatch):
    monkeypatch.setattr("strongroom_node.expiration.leases.PAGE_SIZE", 4)
    _, entry = await harness.token()
    logins = [await harness.token(path="auth/u/login/ann") for _ in range(9)]
    leases = [(await harness.lease(entry)).secret.lease_id for _ in range(9)]
    await harness.leases.revoke_prefix("auth/u/")
    assert all(harness.tokens.lookup(token) is None for token, _ in logins)
    await harness.leases.revoke_prefix("db", sync=False)
    assert harness.revoked == []
    await revoke_all_due(harness.worker)
    assert sorted(harness.revoked) == sorted(leases)


async def test_revoke_prefix_stops_at_a_failure_unless_forced(harness):
    _, entry = await harness.token()
    for _ in range(3):
        await harness.lease(entry)
    harness.failing["db/"] = RuntimeError("away")
    with pytest.raises(RuntimeError):
        await harness.leases.revoke_prefix("db")
    assert len(harness.leases.list_page("db/creds/app")) == 3
    await harness.leases.revoke_prefix("db", force=True)
    assert harness.leases.list_page("db/creds/app") == []


async def test_irrevocable_leases_are_counted_by_mount_and_removed_by_revoke_force(harness):
    _, entry = await harness.token()
    other = Mount(uuid="u2", path="pki/", type="pki", accessor="pki_1")
    mine = [(await harness.lease(entry)).secret.lease_id for _ in range(2)]
    theirs = (await harness.lease(entry, path="pki/issue", mount=other)).secret.lease_id
    harness.failing |= dict.fromkeys((*mine, theirs), RuntimeError("x" * 10_000))
    harness.clock.advance(601)
    for _ in range(6):
        harness.clock.now = await revoke_all_due(harness.worker)
    assert harness.leases.count_irrevocable() == {"fake_1234": 2, "pki_1": 1}
    assert {lease.id for lease in harness.leases.list_irrevocable()} == {*mine, theirs}
    assert len(harness.leases.list_irrevocable(1)) == 1
    assert len(harness.leases.list_irrevocable()[0].error) <= 512
    assert harness.revoked == []
    await harness.leases.revoke_prefix("db", force=True)
    harness.failing.clear()
    await harness.leases.schedule_revocation(theirs)
    await revoke_all_due(harness.worker)
    assert harness.leases.count_irrevocable() == {}
    assert theirs in harness.revoked
    assert harness.records() == []


@pytest.mark.integration
async def test_asynchronous_revoke_prefix_yields_to_the_event_loop(harness, monkeypatch):
    _, entry = await harness.token()
    leases = [(await harness.lease(entry)).secret.lease_id for _ in range(10 * SLICE_SIZE)]
    stretches = CallsPerIteration(harness.index.expire)
    monkeypatch.setattr(harness.index, "expire", stretches)
    await harness.leases.revoke_prefix("db", sync=False)
    assert sum(stretches.counts) == len(leases)
    assert max(stretches.counts) <= SLICE_SIZE
    await revoke_all_due(harness.worker)
    assert sorted(harness.revoked) == sorted(leases)


async def test_secret_never_expires_before_its_lease_under_concurrent_renewals(harness):
    """The expiry in the external system is checked at every point where the node could crash."""
    _, entry = await harness.token(ttl=10_000)
    lease_id = (await harness.lease(entry, ttl=100)).secret.lease_id
    external_expiry = harness.leases.get(lease_id).expire_time

    async def prolong(_lease, expire_time):
        nonlocal external_expiry
        await asyncio.sleep(0.001 * (expire_time % 7))  # concurrent renewals can finish in either order
        external_expiry = expire_time
        assert external_expiry >= harness.leases.get(lease_id).expire_time

    async def renew(ttl):
        async def renew_with_ttl(_lease, _increment):
            return Response(secret=Secret(kind="creds", ttl=ttl))

        await harness.leases.renew(lease_id, ttl, renew_with_ttl, lambda _: LIMITS, prolong)
        assert external_expiry >= harness.leases.get(lease_id).expire_time

    await asyncio.gather(*(renew(ttl) for ttl in (50, 900, 130, 905, 300)))
    assert external_expiry == harness.clock() + 905
    assert harness.leases.get(lease_id).expire_time == harness.clock() + 300


@pytest.mark.parametrize(("method", "message"), [("revoke", "lease not found"), ("schedule_revocation", "expired")])
async def test_renewal_does_not_revive_a_lease_that_is_revoked_meanwhile(harness, method, message):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry)).secret.lease_id

    async def revoke_first(lease, increment):
        await getattr(harness.leases, method)(lease_id)
        return await renew_secret(lease, increment)

    with pytest.raises(BadRequest, match=message):
        await harness.leases.renew(lease_id, 0, revoke_first, lambda _path: LIMITS)


async def test_expired_lease_is_rejected_before_its_engine_is_called(harness):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry)).secret.lease_id
    harness.clock.now = harness.leases.get(lease_id).expire_time

    async def fail(_lease, _increment):
        pytest.fail("the engine renewed an expired lease")

    with pytest.raises(BadRequest, match="lease expired"):
        await harness.leases.renew(lease_id, 0, fail, lambda _: LIMITS)


@pytest.mark.parametrize(
    ("engine_max", "mount_max", "ttl"), [(2000, 9000, 2000), (0, 9000, 5000), (700, 9000, 700), (0, 800, 800)]
)
async def test_renewal_is_capped_by_the_current_max_ttl_of_the_engine_and_the_mount(
    harness, engine_max, mount_max, ttl
):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry, max_ttl=1000)).secret.lease_id

    async def renew_with_max_ttl(_lease, _increment):
        return Response(secret=Secret(kind="creds", max_ttl=engine_max))

    renewed = await harness.leases.renew(lease_id, 5000, renew_with_max_ttl, lambda _: TTLLimits(60, mount_max))
    assert renewed.secret.ttl == ttl


async def test_renewed_lease_does_not_outlive_its_batch_token(harness):
    _, entry = await harness.token(type="batch", ttl=100)
    lease_id = (await harness.lease(entry)).secret.lease_id
    await harness.leases.renew(lease_id, 600, renew_secret, lambda _: LIMITS)
    lease = harness.leases.get(lease_id)
    assert (lease.expire_time, lease.due) == (entry.expire_time, entry.expire_time)


async def test_engine_can_make_a_lease_non_renewable_at_a_renewal(harness):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry)).secret.lease_id

    async def renew_once(_lease, _increment):
        return Response(secret=Secret(kind="creds", ttl=600.0, renewable=False))

    await harness.leases.renew(lease_id, 0, renew_once, lambda _: LIMITS)
    with pytest.raises(BadRequest, match="lease is not renewable"):
        await harness.leases.renew(lease_id, 0, renew_secret, lambda _: LIMITS)


async def test_asynchronous_revocation_of_a_token_lease_revokes_the_token_immediately(harness):
    token, entry = await harness.token()
    await harness.leases.revoke_prefix(entry.lease_id, sync=False)
    assert harness.tokens.lookup(token) is None


async def test_tidy_revokes_only_the_leases_whose_token_no_longer_exists(harness):
    _, lost = await harness.token()
    _, live = await harness.token()
    _, batch = await harness.token(type="batch")
    lease_ids = [(await harness.lease(entry)).secret.lease_id for entry in (lost, live, batch)]
    with harness.tokens.view.transaction() as tx:
        tx.delete("id/" + lost.key)
    await tx.commit()
    await LeaseTidy(harness.leases, harness.tokens, harness.index).run()
    await revoke_all_due(harness.worker)
    assert harness.revoked == lease_ids[:1]
    assert harness.leases.get(live.lease_id) is not None
    await harness.tokens.revoke(live.key)
    await revoke_all_due(harness.worker)
    assert harness.revoked == lease_ids[:2]


async def test_lease_that_was_renewed_after_the_expiry_scan_read_it_is_not_revoked(harness):
    _, entry = await harness.token()
    lease_id = (await harness.lease(entry, ttl=10)).secret.lease_id
    due_lease = harness.leases.get_stored(lease_id)
    await harness.leases.renew(lease_id, 0, renew_secret, lambda _: LIMITS)
    await harness.leases.revoker.revoke_batch([due_lease], unchanged_only=True)
    assert harness.revoked == []


async def test_batch_revocation_deletes_only_the_leases_whose_secret_was_revoked(harness):
    _, entry = await harness.token()
    lease_ids = [(await harness.lease(entry)).secret.lease_id for _ in range(3)]
    harness.failing[lease_ids[1]] = RuntimeError("rejected")
    await harness.leases.revoker.revoke_batch([harness.leases.get_stored(lease_id) for lease_id in lease_ids])
    assert [lease_id for lease_id in lease_ids if harness.leases.get(lease_id)] == [lease_ids[1]]


@pytest.mark.parametrize("error", [SystemUnreachable("no response"), RuntimeError("rejected")])
async def test_failed_batch_revocation_deletes_no_lease(harness, error):
    async def fail(_leases):
        raise error

    _, entry = await harness.token()
    lease_ids = [(await harness.lease(entry)).secret.lease_id for _ in range(2)]
    harness.revoke_together = fail
    harness.failing["db/"] = error
    await harness.leases.revoker.revoke_batch([harness.leases.get_stored(lease_id) for lease_id in lease_ids])
    assert all(harness.leases.get(lease_id) for lease_id in lease_ids)
