import asyncio
from types import SimpleNamespace

import pytest
from cluster.database.conftest import DatabaseHarness, write
from support.harness.polling import wait_until

from strongroom_cluster.database.appends import AppendQueue
from strongroom_cluster.database.port import DatabaseRejected, DatabaseUnreachable
from strongroom_cluster.errors import ProposalRejected, ProposalRejectedByStorage, ProposalTimedOut
from strongroom_storage.errors import StoreFull


async def test_committed_command_that_fails_to_apply_is_never_reported_as_rejected(
    harness: DatabaseHarness, monkeypatch
):
    await harness.start("a")
    leader = await harness.leader()

    def raise_disk_full(_changes):
        raise OSError("no space")

    monkeypatch.setattr(leader.backend, "apply", raise_disk_full)
    proposal = leader.log.propose(write("k", b"v"))
    with pytest.raises(ProposalTimedOut):
        await proposal
    with pytest.raises(ProposalRejected):
        await leader.log.propose(write("k", b"w"))
    monkeypatch.undo()
    assert len(await harness.sql("SELECT 1 FROM {log}")) == 2


async def test_concurrent_proposals_get_consecutive_indexes(harness: DatabaseHarness):
    await harness.start("a")
    leader = await harness.leader()
    futures = [leader.log.propose(write("k", b"%d" % number)) for number in range(50)]
    indexes = [await future for future in futures]
    assert indexes == list(range(indexes[0], indexes[0] + 50))
    assert leader.backend.get(b"k")[9:] == b"49"


async def test_leader_with_a_full_disk_steps_down_and_catches_up_once_space_is_free(
    harness: DatabaseHarness, monkeypatch
):
    await harness.start("a")
    full_node = await harness.leader()
    other = await harness.start("b")
    apply = full_node.backend.apply

    def raise_store_full(_changes):
        raise StoreFull("no space left")

    monkeypatch.setattr(full_node.backend, "apply", raise_store_full)
    with pytest.raises(ProposalTimedOut):
        await full_node.log.propose(write("k", b"v"))
    await wait_until(lambda: other.log.is_active and full_node.log.is_blocked_by_full_disk)
    index = await other.log.propose(write("l", b"w"))
    with pytest.raises(ProposalRejected):
        await full_node.log.read_index()
    monkeypatch.setattr(full_node.backend, "apply", apply)
    await wait_until(lambda: full_node.applied_index >= index and not full_node.log.is_blocked_by_full_disk)
    assert full_node.backend.get(b"k")[9:] == b"v"
    assert not harness.failures


async def test_append_queue_exits_if_it_was_stopped_before_it_started():
    appends = AppendQueue(SimpleNamespace(term=1), None, None, None, None)
    appends.clear_stop()
    appends.stop()
    async with asyncio.timeout(60):
        await appends.run()


@pytest.mark.parametrize("failure", [DatabaseUnreachable, DatabaseRejected])
async def test_repeatedly_failing_append_is_rejected_together_with_the_queued_proposals(harness, monkeypatch, failure):
    await harness.start("a")
    leader = await harness.leader()
    queued = []

    async def fail(session, _append):
        if not queued:
            queued.append(leader.log.propose(write("dependent", b"v")))
        if failure is DatabaseUnreachable:
            session.terminate()  # as a proxy does with a statement above its size limit
        else:
            patch.undo()
        raise failure("too large")

    with monkeypatch.context() as patch:
        harness.wrap_operation(patch, "append", fail)
        async with asyncio.timeout(20):
            with pytest.raises(ProposalRejected):
                await asyncio.shield(leader.log.propose(write("large", b"v")))
            with pytest.raises(ProposalRejected):
                await queued[0]
    assert await leader.log.propose(write("small", b"v")) == 2


def create_queue(append, until_applied=None):
    """Create a queue whose lease appends one proposal at a time with `append`, and which stops once it is empty."""
    lease = SimpleNamespace(term=7, batch_bytes_max=1, append=append)
    queue = AppendQueue(lease, SimpleNamespace(machine=SimpleNamespace(applied_index=4)), bool, until_applied, None)
    queue.stop()
    return queue, lease


async def test_proposal_queued_behind_a_rejected_one_is_not_appended():
    appended = []

    async def append(_first, entries):
        appended.append(entries)
        raise DatabaseRejected("rejected")

    queue, _ = create_queue(append)
    proposals = [queue.add(b"first"), queue.add(b"second")]
    await queue.run()
    assert len(appended) == 1
    assert [type(proposal.exception()) for proposal in proposals] == [ProposalRejectedByStorage] * 2


async def test_entry_that_commits_as_leadership_is_lost_is_not_acknowledged_before_it_is_applied():
    async def append(_first, _entries):
        lease.term = 0
        return 7

    async def until_applied(index, _seconds):
        return index <= 4

    queue, lease = create_queue(append, until_applied)
    proposal = queue.add(b"command")
    await queue.run()
    assert isinstance(proposal.exception(), ProposalTimedOut)
