"""A node that was invited into a cluster, and opens with that cluster's shares or seal."""

import asyncio
from dataclasses import dataclass

import pytest
from support.harness.ceremonies import STATIC, CeremonyHarness, forged_beside

from strongroom_node.core.ceremonies import seal_manager
from strongroom_node.core.ceremonies.migration import SealMigration
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.unseal import ShareUnsealer
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_storage.seal.shares import decode_share


@dataclass
class Invitation:
    """A member's invitation. To enter is to get a copy of its store."""

    member: CeremonyHarness
    node: CeremonyHarness
    refusal: Exception | None = None

    def __post_init__(self):
        self.seal_kind, self.plan, self.wrapped_join_key = self.member.seal_manager.key_store.build_join_record()

    async def enter(self, join_key):
        assert len(join_key.reveal()) == 32
        if self.refusal is not None:
            raise self.refusal
        self.node.store.backend.apply(list(self.member.store.backend.open_read_view().items()))


def unsealing_of(harness):
    key_store = RootKeyStore(harness.store.barrier, harness.seal)
    return ShareUnsealer(key_store, SealMigration(key_store))


@pytest.fixture
async def newcomer():
    made = CeremonyHarness()
    yield made
    await made.store.close()


@pytest.fixture
async def static_newcomer():
    made = CeremonyHarness("static", STATIC)
    yield made
    await made.store.close()


async def test_an_invited_node_asks_for_the_shares_of_the_cluster(opened, newcomer):
    unsealing = unsealing_of(newcomer)
    with pytest.raises(BadRequest, match="not initialized"):
        await unsealing.submit_share(decode_share(opened.keys[0]), migrate=False)
    assert await unsealing.accept_invitation(Invitation(opened, newcomer)) is None
    assert unsealing.is_invited
    assert unsealing.get_status() == {"t": 3, "n": 5, "progress": 0, "nonce": ""}

    for share in opened.keys[:2]:
        assert await unsealing.submit_share(decode_share(share), migrate=False) is None
    with pytest.raises(BadRequest, match="invalid key"):
        await unsealing.submit_share(decode_share(forged_beside(*opened.keys[:2])), migrate=False)
    assert unsealing.is_invited

    found = [await unsealing.submit_share(decode_share(share), migrate=False) for share in opened.keys[:3]]
    assert found == [None, None, opened.store.barrier.keys.root_key()]
    assert not unsealing.is_invited


async def test_a_seal_that_opens_by_itself_enters_at_once(opened_static, static_newcomer):
    unsealing = unsealing_of(static_newcomer)
    full = Invitation(opened_static, static_newcomer, Unavailable("no room"))
    with pytest.raises(Unavailable):
        await unsealing.accept_invitation(full)
    assert not unsealing.is_invited  # it may ask again, or be initialized
    full.refusal = None
    assert await unsealing.accept_invitation(full) == opened_static.store.barrier.keys.root_key()


async def test_a_cluster_with_another_kind_of_seal_is_refused(opened, static_newcomer):
    unsealing = unsealing_of(static_newcomer)
    with pytest.raises(BadRequest, match='sealed with "shamir"'):
        await unsealing.accept_invitation(Invitation(opened, static_newcomer))
    assert not unsealing.is_invited
    assert unsealing.get_status()["t"] == 0


class Unreachable(Invitation):
    """Members let the node in, and then none of them can be reached."""

    async def enter(self, join_key):
        self.waiting = asyncio.Event()
        await self.waiting.wait()
        raise Unavailable("given up")

    def give_up(self):
        self.waiting.set()


async def test_who_waits_for_the_data_of_a_cluster_is_answered_and_can_stop_the_node(opened, newcomer, monkeypatch):
    monkeypatch.setattr(seal_manager, "JOIN_TIMEOUT_SECONDS", 0.05)
    await newcomer.seal_manager.accept_invitation(Unreachable(opened, newcomer))
    status = await newcomer.unseal(*opened.keys[:3])
    assert (status["sealed"], status["progress"]) == (True, 0)
    async with asyncio.timeout(30):
        await newcomer.seal_manager.stop_auto_unseal()


async def test_a_share_that_comes_before_the_invitation_waits_for_it(opened, newcomer):
    newcomer.seal_manager.asks_to_join = True
    given = asyncio.create_task(newcomer.unseal(opened.keys[0]))
    await asyncio.sleep(0)
    await newcomer.seal_manager.accept_invitation(Invitation(opened, newcomer))
    assert (await given)["progress"] == 1


async def test_who_waits_for_an_invitation_in_vain_is_told_so(opened, newcomer, monkeypatch):
    monkeypatch.setattr(seal_manager, "INVITATION_TIMEOUT_SECONDS", 0.01)
    await newcomer.store.start()
    newcomer.seal_manager.asks_to_join = True
    with pytest.raises(BadRequest, match="not initialized, and no member of a cluster has invited this node yet"):
        await newcomer.unseal(opened.keys[0])
    keys = (await newcomer.init())["keys"]  # as the first node of a cluster, whose configuration names the others
    assert (await newcomer.unseal(*keys[:3]))["sealed"] is False
