"""An admitted node waits for its cluster's data, unless it can never arrive."""

from types import SimpleNamespace

import pytest

from strongroom_cluster.forwarding.outcome import ForwardRejected
from strongroom_cluster.membership import Members
from strongroom_cluster.tls.certificates import ReleaseUnsupported
from strongroom_node.ha.join.pending_member import PendingMember
from strongroom_node.sdk.errors import BadRequest


class FakeStore:
    """A store that gets its keyring after two waits. Of the voters, `older` run an unsupported release."""

    def __init__(self, older):
        self.older = older
        self.has_left = False
        self.log = self.peer_connections = self
        self.leader = None
        self.applied_index = 0
        self.barrier = SimpleNamespace(keyring=SimpleNamespace(is_initialized=False))

    def expect_cluster(self, members):
        pass

    async def start_raft(self, credentials):
        pass

    async def read_index(self):
        pass

    async def wait_until_applied(self, index, seconds):
        self.applied_index = index
        self.barrier.keyring.is_initialized = index == 2

    async def forward(self, node_id, *_arguments):
        raise ForwardRejected("unreachable") from ReleaseUnsupported(node_id) if node_id in self.older else OSError()

    async def leave(self):
        self.has_left = True


async def join(store):
    async def request_grant(*_arguments):
        return SimpleNamespace(members=Members(dict.fromkeys("abc", "127.0.0.1:1")), credentials=None)

    await PendingMember(SimpleNamespace(request_grant=request_grant), None, store).join(None)


async def test_join_fails_with_the_remedy_if_most_voters_run_an_older_release():
    store = FakeStore(older="ab")
    with pytest.raises(BadRequest, match="stop all nodes"):
        await join(store)
    assert store.has_left


async def test_join_waits_for_unreachable_voters_and_tolerates_an_older_minority():
    store = FakeStore(older="a")
    await join(store)
    assert not store.has_left
