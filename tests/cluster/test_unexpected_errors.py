"""An unexpected error in a callback of a log stops the node, and leaves no write waiting."""

import asyncio
from contextlib import suppress

import pytest
from support.harness.faults.unexpected_errors import UnexpectedError, fail_once
from support.harness.polling import wait_until

from strongroom_cluster.port import LeadershipState
from strongroom_cluster.raft.store import RaftSettings, open_raft_store
from strongroom_cluster.store import open_store
from strongroom_storage.errors import CommitUnknown, LogFailed, NotActive

OPERATIONS = [(b"key", b"\x00value")]


@pytest.fixture
def failures():
    return []


@pytest.fixture
async def store(request, tmp_path, failures):
    if request.param == "file":
        store = open_store(tmp_path, on_failure=failures.append)
    else:
        store = open_raft_store(tmp_path, RaftSettings("a", "127.0.0.1", 0, "127.0.0.1:1"), on_failure=failures.append)
        store.bootstrap()
        await store.start_raft(None)
    await store.start()
    await wait_until(lambda: store.log.is_active)
    yield store
    await store.close()


async def write(store):
    async with asyncio.timeout(20):
        await store.group_commit.submit(OPERATIONS)


@pytest.mark.parametrize("store", ["raft"], indirect=True)
@pytest.mark.parametrize(
    ("get_owner", "name"),
    [
        (lambda log: log._proposals, "expire"),
        (lambda log: log.core, "take_next_write"),
        (lambda log: log._writer._thread, "start"),
        (lambda log: log._notifier, "set_leader"),
    ],
    ids=["tick", "batch", "journal", "listener"],
)
async def test_error_in_a_raft_callback_stops_the_node(store, failures, monkeypatch, get_owner, name):
    errors = fail_once(monkeypatch, get_owner(store.log), name)
    with suppress(CommitUnknown, NotActive):  # the callback may run before or after the proposal
        await write(store)
    await wait_until(lambda: failures)
    assert failures == errors
    assert store.log.state is LeadershipState.FAILED


@pytest.mark.parametrize("store", ["raft"], indirect=True)
async def test_error_while_raft_restarts_stops_the_node(store, failures, monkeypatch):
    await store.log.stop()
    errors = fail_once(monkeypatch, store.log.core, "rejoin")
    await store.log.start()
    assert failures == errors != []


@pytest.mark.parametrize("store", ["raft"], indirect=True)
async def test_node_stops_although_a_state_listener_always_raises(store, failures):
    def listener(state):
        if state is not LeadershipState.ACTIVE:
            raise UnexpectedError

    store.log.watch(listener)
    store.log.core.fail(OSError())
    await wait_until(lambda: failures)


@pytest.mark.parametrize("store", ["file", "raft"], indirect=True)
async def test_error_in_a_proposal_fails_its_writes_and_stops_the_node(store, failures, monkeypatch):
    errors = fail_once(monkeypatch, store.log, "propose")
    with pytest.raises(CommitUnknown):
        await write(store)
    assert failures == errors
    with pytest.raises(LogFailed):
        store.group_commit.admit()


@pytest.mark.parametrize("store", ["file", "raft"], indirect=True)
async def test_error_after_a_write_is_applied_acknowledges_it_and_stops_the_node(store, failures):
    def listener(_index):
        raise UnexpectedError

    await write(store)
    store.log.after_apply(listener)
    await write(store)
    await wait_until(lambda: failures)
    assert store.log.state is LeadershipState.FAILED
