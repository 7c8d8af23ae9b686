"""Distributing a root key. `tests/faults/test_thief.py` and the process clusters test the rest."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest
from structlog.testing import capture_logs

from strongroom_cluster.forwarding.outcome import ForwardedResponse, ForwardOutcomeUnknown, ForwardRejected
from strongroom_node.ha.root_key_distribution import ROOT_KEY_REQUEST, RootKeyDistributor
from strongroom_node.sdk.errors import Unavailable
from strongroom_storage.errors import RootKeyInvalid


async def test_root_key_is_not_fetched_once_the_barrier_has_it() -> None:
    store: Any = SimpleNamespace(
        barrier=SimpleNamespace(is_root_key_stale=False), log=None, settings=SimpleNamespace(node_id="n0")
    )
    distributor = RootKeyDistributor(store, lambda reason: None)
    with capture_logs() as logs:
        task = asyncio.ensure_future(distributor.run())
        distributor.on_root_key_missing()
        for _ in range(5):
            await asyncio.sleep(0)
        task.cancel()
    assert logs == []


def build_store(voters, replies):
    """Return the store of voter `a`, with the learners `x` and `y`. Members without a reply are unreachable."""
    sent = []

    async def forward(node_id, address, header, payload, seconds):
        sent.append((node_id, address, payload))
        reply = replies.get(node_id, ForwardRejected("unreachable"))
        if isinstance(reply, Exception):
            raise reply
        return ForwardedResponse(reply, b"")

    members = SimpleNamespace(voters=set(voters), addresses={name: f"{name}:8201" for name in voters + "xy"})
    return SimpleNamespace(
        barrier=SimpleNamespace(keys=SimpleNamespace(export_root_key=lambda *_: b"key")),
        log=SimpleNamespace(members=members),
        settings=SimpleNamespace(node_id="a"),
        peer_connections=SimpleNamespace(forward=forward),
        sent=sent,
    )


@pytest.mark.parametrize(
    ("voters", "replies", "is_enough"),
    [
        ("a", {}, True),
        ("ab", {}, False),
        ("abc", {"b": {}}, True),
        ("abc", {"x": {}, "y": {}}, False),
        ("abc", {"b": ForwardOutcomeUnknown("lost")}, False),
        ("abcd", {"b": {}}, False),
        ("abcd", {"b": {}, "c": {}}, True),
    ],
)
async def test_root_key_is_replaced_only_if_a_majority_of_voters_confirms_it(voters, replies, is_enough) -> None:
    distributor = RootKeyDistributor(build_store(voters, replies), print)
    (result,) = await asyncio.gather(distributor.distribute(b"next"), return_exceptions=True)
    assert result is None if is_enough else isinstance(result, Unavailable)


async def test_requested_root_key_is_sent_to_the_members_address_and_not_in_the_response() -> None:
    store = build_store("abc", {"b": {}})
    distributor = RootKeyDistributor(store, print)
    response = await distributor.handle_message(SimpleNamespace(header=ROOT_KEY_REQUEST, peer="b"))
    assert (response.payload, store.sent) == (b"", [("b", "b:8201", b"key")])
    with pytest.raises(ForwardRejected):
        await distributor.handle_message(SimpleNamespace(header=ROOT_KEY_REQUEST, peer="c"))


@pytest.mark.parametrize("is_restored", [False, True])
def test_root_key_mismatch_seals_the_node_only_if_the_store_was_replaced_by_a_snapshot_restore(is_restored) -> None:
    def reject_root_key():
        raise RootKeyInvalid("other keys")

    store, reasons = build_store("abc", {}), []
    store.barrier.on_store_replaced, store.log.is_restored = reject_root_key, is_restored
    RootKeyDistributor(store, reasons.append).on_store_replaced()
    assert bool(reasons) == is_restored
