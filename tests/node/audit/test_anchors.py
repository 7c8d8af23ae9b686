"""Anchors: the chain links that nodes report to the cluster, and invalid reports."""

import msgspec
import pytest
from support.harness.node import running_node

from strongroom_node.audit import anchors
from strongroom_node.audit.anchors import ReportedLink
from strongroom_node.sdk.errors import BadRequest

CHAIN, DAY = "ab" * 8, 86_400


def build_link(number, digit="0", chain=CHAIN):
    return ReportedLink(chain, "file/", number, digit * 64)


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


async def test_one_hash_chain_anchor_per_day_is_retained(node, monkeypatch):
    monkeypatch.setattr(anchors, "DAILY_ANCHORS_MAX", 3)
    store = node.core.audit_manager.anchors
    for number in range(1, 11):
        await store.store_links("n", [build_link(number)])
        await store.store_links("n", [build_link(number)])
        node.time += DAY / 2
    assert [anchor.number for anchor in store.list_anchors(CHAIN)] == [7, 9, 10]
    assert store.list_chains()[CHAIN].number == 10


async def test_node_that_lost_audit_records_cannot_roll_back_its_hash_chain_anchor(node, capsys):
    store = node.core.audit_manager.anchors
    await store.store_links("n", [build_link(9)])
    for link in (build_link(8), build_link(9, "1")):
        await store.store_links("n", [link])
        assert "audit records are missing on a node" in capsys.readouterr().out
    assert store.list_anchors(CHAIN)[-1].hash == "0" * 64


@pytest.mark.parametrize(
    "payload",
    [
        b"\xc1",
        b"x",
        msgspec.msgpack.encode([build_link(0)]),
        msgspec.msgpack.encode([build_link(1, "g")]),
        msgspec.msgpack.encode([build_link(1, chain="../../devices")]),
        msgspec.msgpack.encode([build_link(1)] * 100),
    ],
)
async def test_invalid_hash_chain_link_report_from_a_peer_is_rejected(node, payload):
    with pytest.raises(BadRequest):
        await node.core.audit_manager.anchors.handle_peer_links("n", payload)
    assert not node.core.audit_manager.anchors.list_chains()
    assert not node.core.audit_manager.anchors.list_anchors("../devices")


async def test_report_with_one_invalid_hash_chain_link_stores_no_anchor(node):
    with pytest.raises(BadRequest):
        await node.core.audit_manager.anchors.store_links("n", [build_link(1), build_link(1, chain=CHAIN + "/x")])
    assert not node.core.audit_manager.anchors.list_chains()
