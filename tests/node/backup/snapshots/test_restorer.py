"""Restoring a snapshot: authorization, mutual exclusion, cleanup and atomicity."""

import asyncio
import base64
import gc
import os
import shutil
from contextvars import Context
from functools import partial
from types import SimpleNamespace

import pytest
from support.fakes.kms import FakeKMS
from support.harness.ceremonies import STATIC
from support.harness.polling import wait_until
from support.harness.raft_node import Body, running_raft_node
from support.samples.seal_sets import UNREACHABLE, combine_seals

from strongroom_cluster.errors import ProposalRejected, ProposalTimedOut
from strongroom_cluster.snapshots import draft, staging
from strongroom_cluster.write_tracker import CURRENT_WRITES
from strongroom_node.backup.snapshots import restorer as restoring
from strongroom_node.core.ceremonies.bodies import RekeyBody
from strongroom_node.sdk.errors import (
    BadRequest,
    PermissionDenied,
    RedirectToActive,
    RequestTooLarge,
    Sealed,
    Unavailable,
)
from strongroom_node.seals.registry import create_seal
from strongroom_node.system.cluster.restore_warnings import FOREIGN_SNAPSHOT_WARNING

pytestmark = pytest.mark.integration

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture
async def node(tmp_path):
    async with running_raft_node(tmp_path / "n0") as raft_node:
        await raft_node.use_kv()
        await raft_node.put("k", "saved")
        yield raft_node


async def save_snapshot(node) -> bytes:
    response = await node.request("read", SNAPSHOT)
    return b"".join([chunk async for chunk in response.stream.pieces])


@pytest.fixture
async def archive(node):
    data = await save_snapshot(node)
    await node.put("k", "later")
    return data


def list_staged_files(node) -> list[str]:
    return sorted(path.name for path in node.store.stages.directory.iterdir())


async def wait_for_cleanup(node) -> None:
    """Wait until the staged files are deleted, which happens on a thread."""
    async with asyncio.timeout(60):
        while list_staged_files(node):
            await asyncio.sleep(0.005)


async def test_restore_replaces_the_state_and_deletes_its_files(node, archive):
    assert (await node.request("update", SNAPSHOT, upload=Body(archive))).raw.status == 204
    assert await node.get("k") == "saved"
    await wait_for_cleanup(node)
    assert not node.cluster.restorer.is_busy
    await node.put("k", "after")
    assert not node.failures


async def restore_and_get_warning(node, archive) -> str:
    response = await node.request("update", SNAPSHOT, upload=Body(archive), exact=True)
    assert response.raw.status == 204
    return response.headers["X-Strongroom-Warning"]


async def test_exact_restore_warns_of_changes_to_audit_devices_namespace_locks_and_secret_sync(node):
    for name in ("locked", "open"):
        await node.request("update", f"sys/namespaces/{name}")
    earlier = await save_snapshot(node)
    await node.request("update", "sys/namespaces/api-lock/lock/locked")
    await node.request("update", "sys/audit/main", type="file", options={"file_path": "discard"})
    await node.request("patch", "sys/sync/config", disabled=True)
    later = await save_snapshot(node)
    assert await restore_and_get_warning(node, earlier) == (
        "Secret sync is now enabled (sys/sync/config). Audit devices that the snapshot lacks are disabled, unless"
        " declared: main/. Namespaces that are no longer locked: locked/."
    )
    assert await restore_and_get_warning(node, later) == (
        f"{FOREIGN_SNAPSHOT_WARNING} Secret sync is now disabled (sys/sync/config). Audit devices that are enabled"
        " again: main/. Namespaces that are locked again: locked/."
    )


async def test_upload_file_has_mode_0600(node, archive):
    gate = asyncio.Event()
    gate.set()
    modes = []

    class ModeRecordingBody(Body):
        async def __aiter__(self):
            async for chunk in super().__aiter__():
                yield chunk
                modes.extend(path.stat().st_mode & 0o777 for path in node.store.stages.directory.glob("upload"))

    await node.request("update", SNAPSHOT, upload=ModeRecordingBody(archive, step=1000))
    assert set(modes) == {0o600}


async def test_symlink_in_place_of_the_upload_is_not_followed(node, archive, tmp_path):
    target = tmp_path / "mine"
    target.write_text("precious")
    (node.store.stages.directory / "upload").symlink_to(target)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert target.read_text() == "precious"


async def test_concurrent_restore_is_rejected(node, archive):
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


async def test_body_is_not_read_if_the_caller_is_denied_or_the_node_is_sealed(node, archive):
    body = Body(archive)
    for token in ("", "hvs.x"):
        with pytest.raises(PermissionDenied):
            await node.request("update", SNAPSHOT, upload=body, token=token)
    assert body.read == 0
    await node.core.seal_manager.seal()
    with pytest.raises(Sealed):
        await node.request("update", SNAPSHOT, upload=body)
    assert body.read == 0


async def test_restore_without_a_body_is_rejected(node):
    for path in (SNAPSHOT, SNAPSHOT + "-force"):
        assert isinstance(await node.expect_error("update", path), BadRequest)


@pytest.mark.parametrize(
    "error", [BadRequest("gone"), asyncio.CancelledError(), OSError(28, "No space left on device")]
)
async def test_interrupted_upload_leaves_no_files(node, archive, error):
    with pytest.raises((BadRequest, asyncio.CancelledError, Unavailable)):
        await node.request("update", SNAPSHOT, upload=Body(archive, error=error, step=1000))
    assert list_staged_files(node) == []
    assert not node.cluster.restorer.is_busy
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert await node.get("k") == "saved"


async def test_upload_is_rejected_if_its_declared_or_actual_size_is_too_large(node, archive, monkeypatch):
    body = Body(archive, length=1 << 60)
    assert isinstance(await node.expect_error("update", SNAPSHOT, upload=body), RequestTooLarge)
    assert body.read == 0
    monkeypatch.setattr(restoring, "UPLOAD_BYTES_MAX", 3000)
    body = Body(archive, length=None, step=1000)
    assert isinstance(await node.expect_error("update", SNAPSHOT, upload=body), RequestTooLarge)
    assert body.read == 4
    assert list_staged_files(node) == []


async def test_restore_is_aborted_if_the_disk_fills_up(node, archive, monkeypatch):
    free = shutil.disk_usage(node.store.stages.directory).free
    usage = [free, free, 0, 0, 0, 0, 0, 0]

    monkeypatch.setattr(restoring, "_SPACE_CHECK_INTERVAL_BYTES", 2000)
    for module in (restoring, draft):
        monkeypatch.setattr(module, "free_bytes", lambda _directory: usage.pop(0) if usage else 0)
    error = await node.expect_error("update", SNAPSHOT, upload=Body(archive, length=None, step=1000))
    assert isinstance(error, RequestTooLarge)
    monkeypatch.setattr(restoring, "_SPACE_CHECK_INTERVAL_BYTES", 1 << 30)
    usage[:] = [free]  # enough for the upload, but not for the unpacked state
    error = await node.expect_error("update", SNAPSHOT, upload=Body(archive))
    assert isinstance(error, Unavailable)
    assert "nothing has changed" in error.messages[0]
    monkeypatch.undo()
    assert list_staged_files(node) == []
    assert await node.get("k") == "later"
    assert not node.failures


async def test_corrupt_archive_changes_nothing(node, archive):
    flipped = archive[:500] + bytes([archive[500] ^ 1]) + archive[501:]
    for corrupt in (b"x", archive[:-1], archive[:200], flipped):
        assert isinstance(await node.expect_error("update", SNAPSHOT, upload=Body(corrupt)), BadRequest)
    assert list_staged_files(node) == []
    assert await node.get("k") == "later"


@pytest.mark.parametrize(("failure", "message"), [
    (ProposalRejected("no majority"), "nothing has changed: no majority"), (ProposalTimedOut("too late"), "is unknown"),
])  # fmt: skip
async def test_error_message_distinguishes_a_rejected_restore_from_one_with_an_unknown_outcome(
    node, archive, monkeypatch, failure, message
):
    async def restore(_stage):
        raise failure

    monkeypatch.setattr(node.store.log, "restore", restore)
    error = await node.expect_error("update", SNAPSHOT, upload=Body(archive))
    assert isinstance(error, Unavailable)
    assert message in error.messages[0]


async def test_standby_redirects_a_restore_to_the_active_node(node, archive, monkeypatch):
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
    # it never redirects to itself
    assert isinstance(await node.expect_error("update", SNAPSHOT, upload=body), Unavailable)
    assert body.read == 0


async def test_restore_continues_when_its_caller_is_cancelled(node, archive):
    request_task = asyncio.ensure_future(node.request("update", SNAPSHOT, upload=Body(archive)))
    while node.cluster.restorer._restore_task is None:
        await asyncio.sleep(0)
    request_task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await request_task
    await node.cluster.restorer._restore_task
    assert await node.get("k") == "saved"


@pytest.mark.parametrize("stage", ["upload", "unpack"])
async def test_sealing_aborts_a_restore(node, archive, stage, monkeypatch):
    gate = asyncio.Event()
    if stage == "unpack":
        gate.set()

        class BlockingDraft(staging.CheckpointDraft):
            def put(self, changes):
                while not node.cluster.restorer._is_stopping:
                    os.sched_yield()
                super().put(changes)

        monkeypatch.setattr(staging, "CheckpointDraft", BlockingDraft)
    request_task = asyncio.ensure_future(node.request("update", SNAPSHOT, upload=Body(archive, gate=gate, step=1000)))
    while not node.cluster.restorer.is_busy or (stage == "unpack" and node.cluster.restorer._restore_task is None):
        await asyncio.sleep(0)
    await node.core.seal_manager.seal()
    gate.set()
    with pytest.raises(Exception, match=r"sealed|is stopping"):
        await request_task
    assert list_staged_files(node) == []
    await node.unseal()
    async with asyncio.timeout(60):
        while not node.core.is_active:
            await asyncio.sleep(0.01)
    assert await node.get("k") == "later"
    assert not node.failures


async def test_members_are_not_changed_while_a_snapshot_is_restored(node, archive, monkeypatch):
    errors = []
    restore = node.store.log.restore

    async def restore_after_membership_changes(stage):
        error = await node.expect_error("update", "sys/storage/raft/demote", server_id="n0")
        errors.append(error)
        error = await node.expect_error("update", "sys/storage/raft/promote", server_id="n0")
        errors.append(error)
        return await restore(stage)

    monkeypatch.setattr(node.store.log, "restore", restore_after_membership_changes)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert [type(error) for error in errors] == [Unavailable, Unavailable]
    assert "being restored" in errors[0].messages[0]
    assert not node.cluster.coordination.membership.is_restore_in_progress


async def test_cluster_ca_node_records_and_members_survive_a_restore(node, archive):
    view = node.core.components.barrier.view("core/raft/")
    stored_cas = view.get("authorities")
    await node.cluster.node_records.set_non_voter("n7", non_voter=True)
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert view.get("authorities") == stored_cas
    assert node.cluster.node_records.find("n7").non_voter
    assert node.cluster.node_records.find("n0").api_address == "http://127.0.0.1:1"
    assert list(node.store.log.members.voters) == ["n0"]


async def test_departures_survive_a_restore(node, archive):
    await node.core.departures.record(["n7"])
    await node.request("update", SNAPSHOT, upload=Body(archive))
    assert list(node.core.departures.all()) == ["n7"]


async def test_cached_objects_of_the_previous_state_are_never_served(node):
    """The archives have different content at equal indexes."""
    initial = await save_snapshot(node)
    await node.request("update", "sys/policies/acl/p", policy='path "a" { capabilities = ["read"] }')
    first = await save_snapshot(node)
    await node.request("update", SNAPSHOT, upload=Body(initial))
    for _ in range(3):  # advance to an index that the first history has used
        await node.put("filler", "x")
    await node.request("update", "sys/policies/acl/p", policy='path "b" { capabilities = ["deny"] }')
    second = await save_snapshot(node)
    for archive, path in ((first, '"a"'), (second, '"b"'), (first, '"a"'), (initial, None)):
        await node.request("update", SNAPSHOT, upload=Body(archive), exact=path is None)
        if path is None:
            assert (await node.expect_error("read", "sys/policies/acl/p")) is not None
        else:
            assert path in (await node.request("read", "sys/policies/acl/p")).data["policy"]


async def test_read_that_spans_a_restore_is_rejected(node, archive, monkeypatch):
    run = node.cluster.forwarder._run
    restored = False

    async def run_and_restore(request):
        nonlocal restored
        response = await run(request)
        if request.path == "restored-data/k" and not restored:
            restored = True
            await node.cluster.restorer.restore(Body(archive), is_forced=False, amend=lambda _job: asyncio.sleep(0))
        return response

    monkeypatch.setattr(node.cluster.forwarder, "_run", run_and_restore)
    error = await node.expect_error("read", "restored-data/k")
    assert isinstance(error, Unavailable)
    assert "restored during" in error.messages[0]
    assert await node.get("k") == "saved"


async def test_active_node_background_tasks_restart_after_a_restore(node, archive):
    start_indexes = []
    begin = node.core.active_duties._on_start

    async def record_start():
        start_indexes.append(node.store.applied_index)
        await begin()

    node.core.active_duties._on_start = record_start
    await node.request("update", SNAPSHOT, upload=Body(archive))
    async with asyncio.timeout(60):
        while not (start_indexes and node.core.active_duties.is_running):
            await asyncio.sleep(0.005)


async def restore_foreign_snapshot(node, archive, token, path=SNAPSHOT + "-force") -> None:
    """Restore another cluster's snapshot, wait for auto-unseal, and switch to that cluster's `token`."""
    await node.request("update", path, upload=Body(archive))
    async with asyncio.timeout(60):
        while node.core.components.barrier.is_sealed or not node.core.active_duties.is_running:
            await asyncio.sleep(0.005)
    node.token = token


def has_request_context(task_or_timer) -> bool:
    contexts = [referent for referent in gc.get_referents(task_or_timer) if isinstance(referent, Context)]
    assert contexts
    return any(context.get(CURRENT_WRITES) is not None for context in contexts)


def list_request_timers() -> list[asyncio.TimerHandle]:
    """Return the timers that will run in a request's context. A cancelled one keeps its context, but never runs."""
    timers = asyncio.get_running_loop()._scheduled
    return [timer for timer in timers if not timer.cancelled() and has_request_context(timer)]


async def test_ticks_do_not_inherit_the_context_of_the_write_that_resumes_them(tmp_path):
    async with running_raft_node(tmp_path) as node:
        await wait_until(lambda: node.store.log._is_paused)
        await node.put("k", "value")
        assert not has_request_context(node.store.log._tick_handle)


@pytest.mark.parametrize("seal", [partial(create_seal, "static", STATIC), FakeKMS("key").seal])
async def test_auto_unsealed_node_serves_a_force_restored_state(tmp_path, seal):
    """Tasks that the restore request starts must not inherit its `RequestWrites`, which end with the request."""
    async with running_raft_node(tmp_path / "n0", seal=seal()) as node:
        await node.use_kv()
        await node.put("k", "saved")
        archive, token = await save_snapshot(node), node.token
    async with running_raft_node(tmp_path / "n1", seal=seal()) as node:
        await restore_foreign_snapshot(node, archive, token)
        assert await node.get("k") == "saved"
        await node.put("k", "after")
        assert not list(filter(has_request_context, asyncio.all_tasks()))
        await wait_until(lambda: not list_request_timers())


@pytest.mark.guarantee(label="G22")
async def test_snapshot_of_another_cluster_needs_force_even_if_the_seal_unwraps_its_root_key(tmp_path):
    kms = FakeKMS("key")
    async with running_raft_node(tmp_path / "n0", seal=kms.seal()) as node:
        await node.use_kv()
        await node.put("k", "saved")
        archive = await save_snapshot(node)
        token = node.token
    async with running_raft_node(tmp_path / "n1", seal=FakeKMS("other").seal()) as node:
        with pytest.raises(BadRequest, match="cannot unwrap the snapshot's root key"):
            await node.request("update", SNAPSHOT, upload=Body(archive))
    async with running_raft_node(tmp_path / "n2", seal=kms.seal()) as node:
        with pytest.raises(BadRequest, match="use snapshot-force"):
            await node.request("update", SNAPSHOT, upload=Body(archive))
        await restore_foreign_snapshot(node, archive, token)
        assert await node.get("k") == "saved"


async def test_own_snapshot_from_before_a_rekey_needs_no_force_and_one_of_several_seals(tmp_path):
    main = FakeKMS("main")
    async with running_raft_node(tmp_path, seal=combine_seals(main, FakeKMS("other"))) as node:
        await node.use_kv()
        await node.put("k", "saved")
        archive = await save_snapshot(node)
        await node.put("k", "later")
        main.failure = UNREACHABLE
        nonce = (await node.core.seal_manager.rekey.start(RekeyBody(skip_seals=["main"])))["nonce"]
        await node.core.seal_manager.rekey.submit_share(base64.b64decode(node.share), nonce)
        await restore_foreign_snapshot(node, archive, node.token, path=SNAPSHOT)
        assert await node.get("k") == "saved"


def list_record_indexes(node) -> set[int]:
    barrier = node.core.components.barrier
    return {barrier.root_view.get_modify_index(path) for path in barrier.root_view.walk()}


async def test_value_written_just_before_a_restore_is_not_served_from_a_cache_afterwards(tmp_path):
    """If the archive's cluster had a longer log, the restored record could get the index of the changed one."""
    seal = partial(create_seal, "static", STATIC)
    fields_by_path = {"sys/mounts/kv/tune": "default_lease_ttl", "sys/quotas/rate-limit/q": "rate"}
    async with running_raft_node(tmp_path / "n0", seal=seal()) as node:
        await node.request("update", "sys/mounts/kv", type="kv")
        for number in range(40):
            await node.put("k", str(number))
        for path, name in fields_by_path.items():
            await node.request("update", path, **{name: 100})
        archive, token = await save_snapshot(node), node.token
    async with running_raft_node(tmp_path / "n1", seal=seal()) as node:
        await restore_foreign_snapshot(node, archive, token)
        for path, name in fields_by_path.items():
            await node.request("update", path, **{name: 200})
            assert (await node.request("read", path)).data[name] == 200
            changed_index = node.store.applied_index
            await node.request("update", SNAPSHOT, upload=Body(archive))
            assert (await node.request("read", path)).data[name] == 100
            assert changed_index not in list_record_indexes(node)


async def test_restore_is_rejected_while_a_change_of_the_replication_state_is_in_flight():
    barrier = SimpleNamespace(fence=SimpleNamespace(require_unfenced=list), in_flight=SimpleNamespace(values={}))
    restorer = restoring.SnapshotRestorer(SimpleNamespace(barrier=barrier), None, SimpleNamespace(), None, str)
    barrier.in_flight.values[restoring.SITE_STATE_KEY] = b""
    try:
        with pytest.raises(Unavailable, match="replication state is being changed"):
            await restorer._restore(SimpleNamespace(unlink=dict), is_forced=True, amend=None, is_dry_run=False)
    finally:
        restorer.close()


async def test_restoring_a_snapshot_saved_during_the_takeover_hold_reinstates_the_hold(node):
    await node.request("update", "sys/mounts/database", type="database")
    await node.core.components.takeover_hold.start({}, node.core.now())
    held = await save_snapshot(node)
    await node.request("update", "sys/takeover/activate")
    assert isinstance(await node.expect_error("update", "database/rotate-root/app"), BadRequest)
    await node.request("update", SNAPSHOT, upload=Body(held))
    assert "on hold" in str(await node.expect_error("update", "database/rotate-root/app"))
