"""A node that is invited into a cluster unseals with that cluster's shares or seal."""

import asyncio
from dataclasses import dataclass

import pytest
from support.harness.ceremonies import STATIC, CeremonyHarness, forge_share

from strongroom_node.core.ceremonies import seal_manager
from strongroom_node.core.ceremonies.migration import SealMigration
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.unseal import ShareUnsealer
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_storage.seal.shares import decode_share


@dataclass
class Invitation:
    """A member's invitation. `enter` copies the member's store."""

    member: CeremonyHarness
    node: CeremonyHarness
    error: Exception | None = None

    def __post_init__(self):
        self.seal_kind, self.share_config, self.wrapped_join_key = (
            self.member.seal_manager.key_store.build_join_seal_info()
        )

    async def join(self, join_key):
        assert len(join_key.reveal()) == 32
        if self.error is not None:
            raise self.error
        self.node.store.backend.apply(list(self.member.store.backend.open_read_view().items()))


def create_unsealer(harness):
    key_store = RootKeyStore(harness.store.barrier, harness.seal)
    return ShareUnsealer(key_store, SealMigration(key_store))


@pytest.fixture
async def joining_node():
    harness = CeremonyHarness()
    yield harness
    await harness.store.close()


@pytest.fixture
async def static_joining_node():
    harness = CeremonyHarness("static", STATIC)
    yield harness
    await harness.store.close()


async def test_joining_node_requires_the_clusters_shares(unsealed, joining_node):
    unsealer = create_unsealer(joining_node)
    with pytest.raises(BadRequest, match="not initialized"):
        await unsealer.submit_share(decode_share(unsealed.keys[0]), migrate=False)
    assert await unsealer.accept_invitation(Invitation(unsealed, joining_node)) is None
    assert unsealer.is_invited
    assert unsealer.get_status() == {"t": 3, "n": 5, "progress": 0, "nonce": ""}

    for share in unsealed.keys[:2]:
        assert await unsealer.submit_share(decode_share(share), migrate=False) is None
    with pytest.raises(BadRequest, match="invalid key"):
        await unsealer.submit_share(decode_share(forge_share(*unsealed.keys[:2])), migrate=False)
    assert unsealer.is_invited

    results = [await unsealer.submit_share(decode_share(share), migrate=False) for share in unsealed.keys[:3]]
    assert results == [None, None, unsealed.store.barrier.keys.root_key()]
    assert not unsealer.is_invited


async def test_auto_unseal_node_joins_without_shares(unsealed_static, static_joining_node):
    unsealer = create_unsealer(static_joining_node)
    invitation = Invitation(unsealed_static, static_joining_node, Unavailable("no room"))
    with pytest.raises(Unavailable):
        await unsealer.accept_invitation(invitation)
    assert not unsealer.is_invited  # it can request another invitation, or be initialized
    invitation.error = None
    assert await unsealer.accept_invitation(invitation) == unsealed_static.store.barrier.keys.root_key()


async def test_invitation_with_another_seal_type_is_rejected(unsealed, static_joining_node):
    unsealer = create_unsealer(static_joining_node)
    with pytest.raises(BadRequest, match='sealed with "shamir"'):
        await unsealer.accept_invitation(Invitation(unsealed, static_joining_node))
    assert not unsealer.is_invited
    assert unsealer.get_status()["t"] == 0


class UnreachableInvitation(Invitation):
    """An invitation whose members become unreachable after they have admitted the node."""

    async def join(self, join_key):
        self.waiting = asyncio.Event()
        await self.waiting.wait()
        raise Unavailable("given up")

    def abort_join(self):
        self.waiting.set()


async def test_unseal_returns_and_shutdown_works_while_the_join_hangs(unsealed, joining_node, monkeypatch):
    monkeypatch.setattr(seal_manager, "JOIN_TIMEOUT_SECONDS", 0.05)
    await joining_node.seal_manager.accept_invitation(UnreachableInvitation(unsealed, joining_node))
    status = await joining_node.unseal(*unsealed.keys[:3])
    assert (status["sealed"], status["progress"]) == (True, 0)
    async with asyncio.timeout(30):
        await joining_node.seal_manager.stop_auto_unseal()


async def test_unseal_request_on_a_joining_node_waits_for_the_join_invitation(unsealed, joining_node):
    joining_node.seal_manager.is_joining = True
    unseal_task = asyncio.create_task(joining_node.unseal(unsealed.keys[0]))
    await asyncio.sleep(0)
    await joining_node.seal_manager.accept_invitation(Invitation(unsealed, joining_node))
    assert (await unseal_task)["progress"] == 1


async def test_unseal_share_is_rejected_if_the_join_attempt_gets_no_response(unsealed, joining_node, monkeypatch):
    monkeypatch.setattr(seal_manager, "INVITATION_TIMEOUT_SECONDS", 0.01)
    await joining_node.store.start()
    joining_node.seal_manager.is_joining = True
    with pytest.raises(BadRequest, match="not initialized, and no member of a cluster has invited this node yet"):
        await joining_node.unseal(unsealed.keys[0])
    keys = (await joining_node.init())["keys"]  # as the first node of a cluster, whose configuration lists the others
    assert (await joining_node.unseal(*keys[:3]))["sealed"] is False
