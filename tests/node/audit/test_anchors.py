"""What the cluster is told of chains, and what nobody may tell it."""

import msgspec
import pytest
from support.harness.node import running_node

from strongroom_node.audit import anchors
from strongroom_node.audit.anchors import ReportedLink
from strongroom_node.sdk.errors import BadRequest

CHAIN, DAY = "ab" * 8, 86_400


def told(number, digit="0", chain=CHAIN):
    return ReportedLink(chain, "file/", number, digit * 64)


@pytest.fixture
async def node():
    async with running_node() as made:
        yield made


async def test_one_link_a_day_is_kept(node, monkeypatch):
    monkeypatch.setattr(anchors, "DAYS_MAX", 3)
    known = node.core.auditing.anchors
    for number in range(1, 11):
        await known.store_links("n", [told(number)])
        await known.store_links("n", [told(number)])
        node.time += DAY / 2
    assert [anchor.number for anchor in known.list_anchors(CHAIN)] == [7, 9, 10]
    assert known.list_chains()[CHAIN].number == 10


async def test_a_node_that_lost_records_does_not_make_the_cluster_forget_them(node, capsys):
    known = node.core.auditing.anchors
    await known.store_links("n", [told(9)])
    for link in (told(8), told(9, "1")):
        await known.store_links("n", [link])
        assert "audit records are missing on a node" in capsys.readouterr().out
    assert known.list_anchors(CHAIN)[-1].hash == "0" * 64


@pytest.mark.parametrize(
    "payload",
    [
        b"\xc1",
        b"x",
        msgspec.msgpack.encode([told(0)]),
        msgspec.msgpack.encode([told(1, "g")]),
        msgspec.msgpack.encode([told(1, chain="../../devices")]),
        msgspec.msgpack.encode([told(1)] * 100),
    ],
)
async def test_what_no_node_would_tell(node, payload):
    with pytest.raises(BadRequest):
        await node.core.auditing.anchors.handle_peer_links("n", payload)
    assert not node.core.auditing.anchors.list_chains()
    assert not node.core.auditing.anchors.list_anchors("../devices")
