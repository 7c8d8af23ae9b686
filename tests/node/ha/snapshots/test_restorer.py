"""Restoring: one at a time, nothing taken from who may not, nothing left behind, and never half."""

import asyncio
import gc
import os
import shutil
from functools import partial

import pytest
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import STATIC
from support.harness.raft_node import Body, running_raft_node

from strongroom_cluster.errors import ProposalRejected, ProposalTimedOut
from strongroom_cluster.snapshots import staging
from strongroom_cluster.write_tracker import RequestWrites
from strongroom_node.ha.snapshots import restorer as restoring
from strongroom_node.sdk.errors import (
    BadRequest,
    PermissionDenied,
    RedirectToActive,
    RequestTooLarge,
    Sealed,
    Unavailable,
)
from strongroom_node.seals.registry import create_seal

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "n0") as made:
        await made.put("k", "saved")
        yield made


async def saved(node) -> bytes:
    answer = await node.request("read", SNAPSHOT)
    return b"".join([piece async for piece in answer.stream.pieces])


@pytest.fixture
async def archive(node):
    made = await saved(node)
    await node.put("k", "later")
    return made


def leftovers(node) -> list[str]:
    return sorted(path.name for path in node.store.stages.folder.iterdir())


async def settled(node) -> None:
    """Deleting happens on a thread."""
    async with asyncio.timeout(60):
        while leftovers(node):
            await asyncio.sleep(0.005)


async def test_it_restores_and_cleans_up(node, archive):
    assert await node.request("update", SNAPSHOT, upload=Body(archive)) is None
    assert await node.get("k") == "saved"
    await settled(node)
    assert not node.cluster.restorer.is_busy
    await node.put("k", "after")
    assert not node.failures


async def test_the_upload_is_for_the_owner_only(node, archive):
    gate = asyncio.Event()
    gate.set()
    modes = []

    class Watched(Body):
        async def __aiter__(self):
            async for piece in super().__aiter__():
                yield piece
                modes.extend(path.stat().st_mode & 0o777 for path in node.store.stages.folder.glob("upload"))

    await node.request("update", SNAPSHOT, upload=Watched(archive, step=1000))
    assert set(modes) == {0o600}


async def test_a_link_in_the_place_of_the_upload_is_not_followed(node, archive, tmp_path):
    mine = tmp_path / "mine"
    mine.write_text("precious")
    (node.store.stages.folder / "upload").symlink_to(mine)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert mine.read_text() == "precious"


async def test_one_at_a_time(node, archive):
    gate = asyncio.Event()
    first = asyncio.ensure_future(node.request("update", SNAPSHOT, upload=Body(archive, gate=gate)))
    while not node.cluster.restorer.is_busy:
        await asyncio.sleep(0)
    second = Body(archive)
    error = await node.expect_error("update", SNAPSHOT, upload=second)
    assert isinstance(error, Unavailable)
    assert "another snapshot" in error.messages[0]
    assert second.read == 0
    gate.set()
    await first
    assert await node.get("k") == "saved"
    await node.request("update", SNAPSHOT, upload=Body(archive))


async def test_nothing_is_read_from_who_may_not(node, archive):
    body = Body(archive)
    for token in ("", "hvs.x"):
        with pytest.raises(PermissionDenied):
            await node.request("update", SNAPSHOT, upload=body, token=token)
    assert body.read == 0
    await node.core.seal_manager.seal()
    with pytest.raises(Sealed):
        await node.request("update", SNAPSHOT, upload=body)
    assert body.read == 0


async def test_without_a_body_there_is_nothing_to_restore(node):
    for path in (SNAPSHOT, SNAPSHOT + "-force"):
        assert isinstance(await node.expect_error("update", path), BadRequest)


@pytest.mark.parametrize(
    "error", [BadRequest("gone"), asyncio.CancelledError(), OSError(28, "No space left on device")]
)
async def test_a_body_that_breaks_leaves_nothing(node, archive, error):
    with pytest.raises((BadRequest, asyncio.CancelledError, Unavailable)):
        await node.request("update", SNAPSHOT, upload=Body(archive, error=error, step=1000))
    assert leftovers(node) == []
    assert not node.cluster.restorer.is_busy
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert await node.get("k") == "saved"


async def test_too_large_by_its_own_word_or_in_fact(node, archive, monkeypatch):
    body = Body(archive, length=1 << 60)
    assert isinstance(await node.expect_error("update", SNAPSHOT, upload=body), RequestTooLarge)
    assert body.read == 0
    monkeypatch.setattr(restoring, "UPLOAD_BYTES_MAX", 3000)
    body = Body(archive, length=None, step=1000)
    assert isinstance(await node.expect_error("update", SNAPSHOT, upload=body), RequestTooLarge)
    assert body.read == 4
    assert leftovers(node) == []


async def test_a_disk_that_gets_full_meanwhile_ends_it(node, archive, monkeypatch):
    free = shutil.disk_usage(node.store.stages.folder).free
    usage = [free, free, 0, 0, 0, 0, 0, 0]

    class Usage:
        def __init__(self) -> None:
            self.free = usage.pop(0) if usage else 0

    monkeypatch.setattr(restoring, "_STRIDE_BYTES", 2000)
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: Usage())
    error = await node.expect_error("update", SNAPSHOT, upload=Body(archive, length=None, step=1000))
    assert isinstance(error, RequestTooLarge)
    monkeypatch.setattr(restoring, "_STRIDE_BYTES", 1 << 30)
    usage[:] = [free]  # enough for the upload, not for what it becomes
    error = await node.expect_error("update", SNAPSHOT, upload=Body(archive))
    assert isinstance(error, Unavailable)
    assert "nothing has changed" in error.messages[0]
    monkeypatch.undo()
    assert leftovers(node) == []
    assert await node.get("k") == "later"
    assert not node.failures


async def test_what_is_no_snapshot_changes_nothing(node, archive):
    for bad in (b"x", archive[:-1], archive[:200], archive[:500] + b"x" + archive[501:]):
        assert isinstance(await node.expect_error("update", SNAPSHOT, upload=Body(bad)), BadRequest)
    assert leftovers(node) == []
    assert await node.get("k") == "later"


@pytest.mark.parametrize(("fate", "words"), [
    (ProposalRejected("no majority"), "nothing has changed: no majority"), (ProposalTimedOut("too late"), "is unknown"),
])  # fmt: skip
async def test_the_words_say_what_is_known(node, archive, monkeypatch, fate, words):
    async def restore(_stage):
        raise fate

    monkeypatch.setattr(node.store.log, "restore", restore)
    error = await node.expect_error("update", SNAPSHOT, upload=Body(archive))
    assert isinstance(error, Unavailable)
    assert words in error.messages[0]


async def test_another_node_sends_the_client_on(node, archive, monkeypatch):
    monkeypatch.setattr(type(node.store.log), "is_active", property(lambda _self: False))
    monkeypatch.setattr(type(node.store.log), "leader", property(lambda _self: "n1"))
    body = Body(archive)
    monkeypatch.setattr(node.cluster.restorer, "_active_address", lambda: "https://n1:8200")
    error = await node.expect_error("update", SNAPSHOT, upload=body)
    assert isinstance(error, RedirectToActive)
    assert error.address == "https://n1:8200"
    monkeypatch.setattr(node.cluster.restorer, "_active_address", str)
    assert isinstance(await node.expect_error("update", SNAPSHOT, upload=body), Unavailable)
    monkeypatch.setattr(type(node.store.log), "leader", property(lambda _self: "n0"))
    monkeypatch.setattr(node.cluster.restorer, "_active_address", lambda: "https://n0:8200")
    assert isinstance(await node.expect_error("update", SNAPSHOT, upload=body), Unavailable)  # not to itself
    assert body.read == 0


async def test_a_restore_outlives_whoever_asked(node, archive):
    asking = asyncio.ensure_future(node.request("update", SNAPSHOT, upload=Body(archive)))
    while node.cluster.restorer._running is None:
        await asyncio.sleep(0)
    asking.cancel()
    with pytest.raises(asyncio.CancelledError):
        await asking
    await node.cluster.restorer._running
    assert await node.get("k") == "saved"


@pytest.mark.parametrize("when", ["upload", "unpack"])
async def test_sealing_meanwhile_ends_it(node, archive, when, monkeypatch):
    gate = asyncio.Event()
    if when == "unpack":
        gate.set()
        draft = staging.StageDraft

        class Slow(draft):
            def put(self, changes):
                while not node.cluster.restorer._is_stopping:
                    os.sched_yield()
                super().put(changes)

        monkeypatch.setattr(restoring, "StageDraft", Slow)
    asking = asyncio.ensure_future(node.request("update", SNAPSHOT, upload=Body(archive, gate=gate, step=1000)))
    while not node.cluster.restorer.is_busy or (when == "unpack" and node.cluster.restorer._running is None):
        await asyncio.sleep(0)
    await node.core.seal_manager.seal()
    gate.set()
    with pytest.raises(Exception, match=r"sealed|stops"):
        await asking
    assert leftovers(node) == []
    await node.unseal()
    async with asyncio.timeout(60):
        while not node.core.is_active:
            await asyncio.sleep(0.01)
    assert await node.get("k") == "later"
    assert not node.failures


async def test_members_are_not_changed_while_a_snapshot_is_restored(node, archive, monkeypatch):
    seen = []
    restore = node.store.log.restore

    async def watched(stage):
        error = await node.expect_error("update", "sys/storage/raft/demote", server_id="n0")
        seen.append(error)
        error = await node.expect_error("update", "sys/storage/raft/promote", server_id="n0")
        seen.append(error)
        return await restore(stage)

    monkeypatch.setattr(node.store.log, "restore", watched)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert [type(error) for error in seen] == [Unavailable, Unavailable]
    assert "being restored" in seen[0].messages[0]
    assert not node.cluster.membership.is_frozen


async def test_what_is_of_this_cluster_stays(node, archive):
    view = node.core.components.barrier.view("core/raft/")
    authorities = view.get("authorities")
    await node.cluster.roster.set_non_voter("n7", non_voter=True)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert view.get("authorities") == authorities
    assert node.cluster.roster.find("n7").non_voter
    assert node.cluster.roster.find("n0").api_address == "http://127.0.0.1:1"
    assert list(node.store.log.members.voters) == ["n0"]


async def test_a_decoded_object_of_the_state_before_is_never_shown(node):
    """Policies, mounts, tokens and settings at equal indexes with other content."""
    one = await saved(node)
    await node.request("update", "sys/policies/acl/p", policy='path "a" { capabilities = ["read"] }')
    first = await saved(node)
    await node.request("update", SNAPSHOT, upload=Body(one))
    for _ in range(3):  # other entries, until an index is reached that the first history has used
        await node.put("filler", "x")
    await node.request("update", "sys/policies/acl/p", policy='path "b" { capabilities = ["deny"] }')
    second = await saved(node)
    for archive, path in ((first, '"a"'), (second, '"b"'), (first, '"a"'), (one, None)):
        await node.request("update", SNAPSHOT, upload=Body(archive))
        if path is None:
            assert (await node.expect_error("read", "sys/policies/acl/p")) is not None
        else:
            assert path in (await node.request("read", "sys/policies/acl/p")).data["policy"]


async def test_a_request_that_saw_two_states_is_not_answered(node, archive, monkeypatch):
    run = node.cluster.gateway._run
    restored = False

    async def slow(request):
        nonlocal restored
        response = await run(request)
        if request.path == "cubbyhole/k" and not restored:
            restored = True
            await node.cluster.restorer.restore(Body(archive), is_forced=False)
        return response

    monkeypatch.setattr(node.cluster.gateway, "_run", slow)
    error = await node.expect_error("read", "cubbyhole/k")
    assert isinstance(error, Unavailable)
    assert "restored during" in error.messages[0]
    assert (await node.request("read", "cubbyhole/k")).data == {"value": "saved"}


async def test_duties_begin_anew(node, archive):
    begun = []
    begin = node.core.activity._begin

    async def watched():
        begun.append(node.store.applied_index)
        await begin()

    node.core.activity._begin = watched
    await node.request("update", SNAPSHOT, upload=Body(archive))
    async with asyncio.timeout(60):
        while not (begun and node.core.activity.is_on_duty):
            await asyncio.sleep(0.005)


async def restore_by_force(node, archive, token) -> None:
    """Take over the snapshot of another cluster, whose token that is, and wait until the node has opened itself."""
    await node.request("update", SNAPSHOT + "-force", upload=Body(archive))
    async with asyncio.timeout(60):
        while node.core.components.barrier.is_sealed or not node.core.activity.is_on_duty:
            await asyncio.sleep(0.005)
    node.token = token


def known_changes() -> list[RequestWrites]:
    """What anything still running counts as the writes of a request."""
    gc.collect()
    return [kept for kept in gc.get_objects() if type(kept) is RequestWrites]


@pytest.mark.parametrize("seal", [partial(create_seal, "static", STATIC), FakeKMS("key").seal])
async def test_a_node_that_opens_itself_serves_what_was_restored_by_force(tmp_path, seal):
    """The request that restores ends, and with it what it may write; what it starts goes on."""
    before = known_changes()
    async with running_raft_node(tmp_path / "n0", seal=seal()) as node:
        await node.put("k", "saved")
        archive, token = await saved(node), node.token
    async with running_raft_node(tmp_path / "n1", seal=seal()) as node:
        await restore_by_force(node, archive, token)
        assert await node.get("k") == "saved"
        await node.put("k", "after")
        assert not [kept for kept in known_changes() if not any(kept is other for other in before)]


def indexes(node) -> set[int]:
    """Those of all records."""
    barrier = node.core.components.barrier
    return {barrier.whole.index_of(path) for path in barrier.whole.walk()}


async def test_what_was_changed_last_before_a_restore_is_forgotten(tmp_path):
    """Its record may have the index then that the restored one gets: of an archive whose cluster was further."""
    seal = partial(create_seal, "static", STATIC)
    kinds = {"sys/mounts/kv/tune": "default_lease_ttl", "sys/quotas/rate-limit/q": "rate"}
    async with running_raft_node(tmp_path / "n0", seal=seal()) as node:
        await node.request("update", "sys/mounts/kv", type="kv")
        for number in range(40):
            await node.put("k", str(number))
        for path, name in kinds.items():
            await node.request("update", path, **{name: 100})
        archive, token = await saved(node), node.token
    async with running_raft_node(tmp_path / "n1", seal=seal()) as node:
        await restore_by_force(node, archive, token)
        for path, name in kinds.items():
            await node.request("update", path, **{name: 200})
            assert (await node.request("read", path)).data[name] == 200
            changed = node.store.applied_index
            await node.request("update", SNAPSHOT, upload=Body(archive))
            assert (await node.request("read", path)).data[name] == 100
            assert changed not in indexes(node)
