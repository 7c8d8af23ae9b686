"""A member that reports an address other than the one in the cluster's membership."""

import asyncio
import base64
from types import SimpleNamespace

import pytest
from support.harness.raft_node import running_raft_node

from strongroom_cluster.forwarding.outcome import ForwardedResponse
from strongroom_cluster.network.address_query import encrypt_queries
from strongroom_cluster.raft.startup.participation import ClusterConflict
from strongroom_node.ha.address_change import find_address_conflicts
from strongroom_node.ha.join import member_locator
from strongroom_node.ha.join.member_locator import MemberLocator
from strongroom_node.ha.node_records import build_own_record
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration


@pytest.fixture
async def cluster(tmp_path):
    """Yield a single-voter cluster with one learner."""
    async with running_raft_node(tmp_path) as node:
        await node.cluster.coordination.membership.change(lambda members: members.with_learner("n1", "127.0.0.1:3"))
        yield node.cluster


async def test_raft_member_address_is_updated_even_if_the_node_record_is_unchanged(cluster) -> None:
    """An earlier attempt, by this or the previous active node, stored the record but failed to change the membership."""
    record = build_own_record("https://127.0.0.1:4", "https://127.0.0.1:5", "1")
    await cluster.node_records.store_record("n1", record)
    await cluster.store_node_record("n1", record)
    assert cluster.log.members.learners == {"n1": "127.0.0.1:5"}


async def test_member_cannot_take_the_address_of_the_active_node(cluster) -> None:
    """Two machines with the same configuration must not be mistaken for each other."""
    record = build_own_record("https://127.0.0.1:4", cluster.own_record.cluster_address, "1")
    await cluster.store_node_record("n1", record)
    assert cluster.log.members.addresses == {"n0": cluster.own_record.cluster_endpoint, "n1": "127.0.0.1:3"}
    assert cluster.node_records.find("n1").cluster_address == ""


async def test_member_can_take_the_former_address_of_another_member(cluster) -> None:
    await cluster.coordination.membership.change(lambda members: members.with_learner("n2", "127.0.0.1:6"))
    await cluster.store_node_record("n1", build_own_record("https://127.0.0.1:4", "https://127.0.0.1:6", "1"))
    assert cluster.log.members.learners == {"n1": "127.0.0.1:6", "n2": "127.0.0.1:6"}


def test_address_conflicts_are_reported() -> None:
    own_record = build_own_record("https://a", "https://b", "1")
    others = {
        "n1": build_own_record("https://a", "https://c", "1"),
        "n2": build_own_record("https://d", "https://b", "1"),
    }
    assert find_address_conflicts(own_record, others) == [
        ("api_addr", "https://a", "n1"),
        ("cluster_addr", "https://b", "n2"),
    ]
    assert find_address_conflicts(build_own_record("", "", "1"), {"n1": build_own_record("", "", "1")}) == []


@pytest.mark.parametrize(
    ("advertised", "address"), [(b"https://127.0.0.1:3", "127.0.0.1:3"), (b"https://127.0.0.1:5", "127.0.0.1:5")]
)
async def test_address_of_a_member_reachable_at_its_old_address_changes_only_if_it_confirms_the_new_one(
    cluster, monkeypatch, advertised, address
) -> None:
    async def respond(_peering, _node_id, queried_address, *_message):
        assert queried_address == "127.0.0.1:3"
        return ForwardedResponse({}, advertised)

    monkeypatch.setattr(type(cluster.store.peer_connections), "forward", respond)
    await cluster.store_node_record("n1", build_own_record("https://127.0.0.1:4", "https://127.0.0.1:5", "1"))
    assert cluster.log.members.learners == {"n1": address}


async def test_member_cannot_take_the_address_at_which_another_member_responds(cluster, monkeypatch) -> None:
    async def respond(*_message):
        return ForwardedResponse({}, b"https://127.0.0.1:6")

    monkeypatch.setattr(type(cluster.store.peer_connections), "forward", respond)
    await cluster.coordination.membership.change(lambda members: members.with_learner("n2", "127.0.0.1:6"))
    await cluster.store_node_record("n1", build_own_record("https://127.0.0.1:4", "https://127.0.0.1:6", "1"))
    assert cluster.log.members.learners == {"n1": "127.0.0.1:3", "n2": "127.0.0.1:6"}


async def test_copy_neither_searches_for_members_nor_responds_to_their_search(cluster, monkeypatch) -> None:
    ca_keys = [b"key"]
    locator = MemberLocator(cluster.store, SimpleNamespace(all=[SimpleNamespace(key=ca_keys[0])]), ())
    body = {"queries": [base64.b64encode(query).decode() for query in encrypt_queries(ca_keys, "n1")]}
    assert locator.handle_query(body)
    await cluster.store.leave()
    cluster.store.participation._conflict = ClusterConflict.DUPLICATE_NODE
    with pytest.raises(BadRequest):
        locator.handle_query(body)

    sleeps = iter([asyncio.sleep])
    monkeypatch.setattr(member_locator, "sleep_aligned", lambda _seconds: next(sleeps)(0))
    monkeypatch.setattr(locator, "_search", lambda: pytest.fail("a copy searched"))
    with pytest.raises(RuntimeError, match="StopIteration"):  # after one round
        await locator.run()
