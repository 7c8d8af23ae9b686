"""An unexpected error in a background task stops the node or is retried. No task ends silently."""

import asyncio
import select
from itertools import count

import pytest
from cluster.database.conftest import write
from support.harness.polling import wait_until

from strongroom_cluster import supervision
from strongroom_cluster.database import compaction
from strongroom_cluster.database.handover import DatabaseHandover
from strongroom_cluster.database.port import DatabaseUnreachable
from strongroom_cluster.mysql import node_lock
from strongroom_cluster.postgresql.address import parse_connection_url
from strongroom_cluster.postgresql.connection import connect
from strongroom_storage.errors import StorageError

pytestmark = pytest.mark.integration


async def test_connection_that_is_closed_between_two_steps_of_a_query_is_unreachable(postgres):
    address = parse_connection_url(postgres.url)
    session = await connect(address, address.servers[0], "test")
    query = asyncio.create_task(session.query("SELECT 'not prepared yet'"))
    await asyncio.sleep(0)
    select.select([session._connection._transport.get_extra_info("socket")], [], [], 60)
    for _ in range(2):  # the driver reads the response, but the query's task has not continued
        await asyncio.sleep(0)
    session.terminate()
    with pytest.raises(DatabaseUnreachable):
        await query
    await asyncio.sleep(0)  # let the transport close


async def test_unexpected_error_while_releasing_the_leadership_closes_its_session_and_stops_the_node(
    harness, monkeypatch
):
    error = RuntimeError("a bug")
    sessions = []

    async def fail(session, _release):
        sessions.append(session)
        raise error

    store = await harness.start("a")
    await harness.leader()
    await wait_until(lambda: not store.log._leader_lease.uses(store.log._follower.session))
    harness.wrap_operation(monkeypatch, "release", fail)
    await store.log.stop_campaigning()
    assert harness.failures == [error]
    assert [session.is_open for session in sessions] == [False]


async def test_unexpected_error_of_a_proposal_stops_the_node(harness, monkeypatch):
    error = RuntimeError("a bug")

    def fail(_command):
        raise error

    await harness.start("a")
    leader = await harness.leader()
    monkeypatch.setattr(leader.log, "propose", fail)
    with pytest.raises(StorageError):
        await leader.group_commit.submit([(b"k", b"\x01v")])
    assert harness.failures == [error]


async def test_compaction_continues_after_an_unexpected_error(harness, monkeypatch):
    calls = count()

    async def fail_once(_session, find):
        if not next(calls):
            raise RuntimeError("a bug")
        return await find()

    for name in ("_POLL_INTERVAL_SECONDS", "_RETRY_DELAY_SECONDS"):
        monkeypatch.setattr(compaction, name, 0.02)
    harness.wrap_operation(monkeypatch, "find_latest_snapshot", fail_once)
    await harness.start("a")
    leader = await harness.leader()
    await leader.log.propose(write("k", b"v"))
    await wait_until(lambda: leader.log.log_bytes > 0)


@pytest.mark.parametrize(
    ("owner", "method"), [(DatabaseHandover, "check"), (node_lock.NodeLock, "_run_keepalive_loop")]
)
async def test_loop_is_restarted_after_an_unexpected_error(harness, monkeypatch, owner, method):
    if owner is node_lock.NodeLock and not harness.is_mysql:
        pytest.skip("not applicable: the follower's session holds PostgreSQL's lock")
    calls = []

    async def fail(*_arguments):
        calls.append(method)
        raise RuntimeError("a bug")

    monkeypatch.setattr(supervision, "RESTART_DELAY_SECONDS", 0.01)
    monkeypatch.setattr(owner, method, fail)
    await harness.start("a")
    await wait_until(lambda: len(calls) > 1)
