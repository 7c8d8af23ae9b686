import asyncio
from types import SimpleNamespace

import pytest
from cluster.database.conftest import DatabaseHarness, until, write

from strongroom_cluster.database.appends import AppendQueue
from strongroom_cluster.database.port import DatabaseRejected, DatabaseUnreachable
from strongroom_cluster.errors import ProposalRejected, ProposalTimedOut
from strongroom_storage.errors import StoreFull


async def test_a_command_that_cannot_be_applied_here_is_never_called_refused(harness: DatabaseHarness, monkeypatch):
    await harness.start("a")
    leader = await harness.leader()

    def full(_changes):
        raise OSError("no space")

    monkeypatch.setattr(leader.backend, "apply", full)
    under_way = leader.log.propose(write("k", b"v"))
    with pytest.raises(ProposalTimedOut):
        await under_way
    with pytest.raises(ProposalRejected):
        await leader.log.propose(write("k", b"w"))
    monkeypatch.undo()
    assert len(await harness.sql("SELECT 1 FROM {log}")) == 2


async def test_what_waits_travels_together(harness: DatabaseHarness):
    await harness.start("a")
    leader = await harness.leader()
    futures = [leader.log.propose(write("k", b"%d" % number)) for number in range(50)]
    indexes = [await future for future in futures]
    assert indexes == list(range(indexes[0], indexes[0] + 50))
    assert leader.backend.get(b"k")[9:] == b"49"


async def test_a_node_without_space_lets_others_lead_and_goes_on_when_there_is_some(
    harness: DatabaseHarness, monkeypatch
):
    await harness.start("a")
    full = await harness.leader()
    other = await harness.start("b")
    apply = full.backend.apply

    def refuse(_changes):
        raise StoreFull("no space left")

    monkeypatch.setattr(full.backend, "apply", refuse)
    with pytest.raises(ProposalTimedOut):
        await full.log.propose(write("k", b"v"))
    await until(lambda: other.log.is_active and full.log.is_blocked_by_full_disk)
    index = await other.log.propose(write("l", b"w"))
    with pytest.raises(ProposalRejected):
        await full.log.read_index()
    monkeypatch.setattr(full.backend, "apply", apply)
    await until(lambda: full.applied_index >= index and not full.log.is_blocked_by_full_disk)
    assert full.backend.get(b"k")[9:] == b"v"
    assert not harness.failures


async def test_a_lead_that_is_given_up_before_its_first_step_ends():
    appends = AppendQueue(SimpleNamespace(term=1), None, None, None, None)
    appends.clear_stop()
    appends.stop()
    async with asyncio.timeout(60):
        await appends.run()


@pytest.mark.parametrize("failure", [DatabaseUnreachable, DatabaseRejected])
async def test_an_append_that_keeps_failing_is_rejected_with_those_behind_it(harness, monkeypatch, failure):
    await harness.start("a")
    leader = await harness.leader()
    behind = []

    async def fail(session, _append):
        if not behind:
            behind.append(leader.log.propose(write("dependent", b"v")))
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
                await behind[0]
    assert await leader.log.propose(write("small", b"v")) == 2
