"""When the Raft log confirms leadership, and which reads share a read index request."""

import asyncio

import pytest
from support.harness.polling import wait_until

from strongroom_cluster.errors import ProposalRejected
from strongroom_cluster.raft import messages as wire
from strongroom_cluster.raft.store import RaftSettings, open_raft_store


@pytest.fixture
async def log(tmp_path):
    """Return the log of an active node that is the only member."""
    store = open_raft_store(tmp_path, RaftSettings("a", "127.0.0.1", 0, "127.0.0.1:1"))
    store.bootstrap()
    await store.start_raft(None)
    await store.start()
    await wait_until(lambda: store.log.is_active)
    yield store.log
    await store.close()


async def test_leadership_is_confirmed_only_for_the_current_term_and_only_on_the_leader(log):
    term = log.active_term
    assert log.confirm_leadership(term) is None
    for other_term in (term - 1, term + 1):
        assert log.confirm_leadership(other_term).result() is None
    log.core.elections.step_down("test")
    assert log.active_term == 0
    assert log.confirm_leadership(term).result() is None


async def test_stopped_log_serves_no_read_and_accepts_no_write(log):
    await log.stop()
    with pytest.raises(ProposalRejected, match="not running"):
        await asyncio.wait_for(log.read_index(), 5)
    with pytest.raises(ProposalRejected, match="closed"):
        await log.propose(b"")


@pytest.mark.parametrize(
    "step", [lambda log: log.receive("b", wire.Vote(0)), lambda log: log._run_iteration()], ids=["message", "iteration"]
)
async def test_read_does_not_join_a_read_index_batch_that_may_already_have_been_sent(log, monkeypatch, step):
    callbacks = []
    monkeypatch.setattr(type(log.core), "is_sole_leader", False)
    monkeypatch.setattr(log.core, "request_read_index", callbacks.append)
    log.confirm_leadership(log.active_term)
    log.confirm_leadership(log.active_term)
    assert len(callbacks) == 1
    step(log)
    log.confirm_leadership(log.active_term)
    assert len(callbacks) == 2
