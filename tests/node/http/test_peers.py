"""The messages that a node accepts from other members."""

from types import SimpleNamespace

import pytest

from strongroom_cluster.forwarding.outcome import ForwardOutcomeUnknown, ForwardRejected
from strongroom_node.ha.forwarder import KIND_FIELD, TERM_FIELD
from strongroom_node.ha.wire import encode_request
from strongroom_node.http.peers import PeerRequestHandler
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.sdk.request import Operation, Request
from strongroom_storage.errors import CommitUnknown


class FakeCore:
    """Records the requests that reach its dispatcher, and raises `error` for them."""

    def __init__(self, *, is_active=True, error=None):
        self.is_active = is_active
        self.error = error
        self.requests = []
        self.cluster = object.__new__(ClusterMember)
        self.cluster.root_key_distributor = SimpleNamespace(handle_message=None)
        self.cluster.replica_checks = SimpleNamespace(handle_peer_message=None)
        self.components = SimpleNamespace(node=SimpleNamespace(event_log=None))
        self.dispatcher = self

    async def handle_forwarded(self, request):
        self.requests.append(request)
        if self.error is not None:
            raise self.error

    async def receive(self, kind, payload=b"", term="0"):
        message = SimpleNamespace(header={KIND_FIELD: kind, TERM_FIELD: term}, payload=payload, peer="n1")
        return (await PeerRequestHandler(self)(message)).header["status"]


@pytest.mark.parametrize("kind", ["request", "echo", "audit", "drill"])
async def test_standby_rejects_a_message_for_the_active_node(kind):
    with pytest.raises(ForwardRejected):
        await FakeCore(is_active=False).receive(kind)


@pytest.mark.parametrize(
    ("term", "id_length", "terms"), [("7", 64, [7]), ("7", 65, []), ("-7", 1, []), ("\u0667", 1, []), ("7" * 20, 1, [])]
)
async def test_forwarded_request_runs_only_with_a_valid_term_and_id(term, id_length, terms):
    core = FakeCore()
    await core.receive("request", encode_request(Request(Operation.UPDATE, "x", id="r" * id_length)), term)
    assert [request.lead for request in core.requests] == terms


async def test_unknown_commit_outcome_is_propagated_to_the_standby_only_if_it_forwarded_a_term():
    core = FakeCore(error=CommitUnknown("lost"))
    payload = encode_request(Request(Operation.UPDATE, "x", id="r"))
    assert int(await core.receive("request", payload)) >= 500
    with pytest.raises(ForwardOutcomeUnknown):
        await core.receive("request", payload, "7")
