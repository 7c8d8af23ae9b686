"""A database that rejects the active node's writes is the first problem, and its silent standbys are none."""

from contextlib import suppress
from types import SimpleNamespace

import pytest

from strongroom_cluster.database.appends import AppendQueue
from strongroom_cluster.database.leadership import LeaderLease
from strongroom_cluster.database.port import DatabaseRejected
from strongroom_cluster.errors import ProposalRejectedByStorage
from strongroom_cluster.health.incidents import Incident, IncidentLog
from strongroom_node.runtime.problems.node import check_database

SUMMARY = "Writes fail, because the database rejects them: permission denied"


class Database:
    """Stands for a connector and its session. The operations in `rejected` fail."""

    is_open = True
    batch_bytes_max = 1000
    applied_index = 0

    def __init__(self):
        self.incidents = IncidentLog()
        self.not_isolated = SimpleNamespace(wait=lambda: self._run("wait"))
        self.incident = Incident.STATEMENT_REJECTED
        self.rejected = set()

    def __getattr__(self, operation):
        return lambda *_: self._run(operation)

    def terminate(self):
        pass

    async def _run(self, operation):
        if operation in self.rejected:
            raise DatabaseRejected("permission denied", self.incident)
        return True

    def list_problems(self):
        coordination = SimpleNamespace(list_incidents=self.incidents.list_current, outage_cause="")
        return list(check_database(SimpleNamespace(coordination=coordination)))


@pytest.fixture
def database():
    return Database()


@pytest.fixture
def lease(database):
    lease = LeaderLease(database, None, "one", "")
    lease.term = 1
    lease._session = database
    return lease


async def call(lease, operation):
    with suppress(DatabaseRejected):
        await (lease.append(1, []) if operation == "append" else getattr(lease, operation)())


@pytest.mark.parametrize(
    ("rejected", "successful", "is_listed"),
    [
        ("append", "renew", True),
        ("append", "append", False),
        ("append", "release", False),
        ("renew", "renew", False),
        ("renew", "append", False),
        ("renew", "release", False),
    ],
)
async def test_rejection_is_listed_until_such_a_statement_succeeds(database, lease, rejected, successful, is_listed):
    database.rejected = {rejected}
    await call(lease, rejected)
    assert [(each.code, each.severity, each.summary) for each in database.list_problems()] == [
        ("storage_unwritable", "critical", SUMMARY)
    ]
    database.rejected = set()
    await call(lease, successful)
    assert bool(database.list_problems()) == is_listed


async def test_full_database_keeps_its_own_problem(database, lease):
    database.rejected = {"append"}
    database.incident = Incident.DISK_FULL
    await call(lease, "append")
    assert [each.code for each in database.list_problems()] == ["database_full"]


async def test_rejected_append_fails_its_proposal_as_rejected_by_the_storage(database, lease):
    database.rejected = {"append"}
    appends = AppendQueue(lease, SimpleNamespace(machine=database), None, None, None)
    proposal = appends.add(b"")
    appends.stop()
    await appends.run()
    assert type(proposal.exception()) is ProposalRejectedByStorage
