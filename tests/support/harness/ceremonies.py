"""A seal manager over an in-memory store, with a fake core that counts its calls."""

from strongroom_cluster.store import open_store
from strongroom_node.core.ceremonies import NodeInfo, SealManager
from strongroom_node.core.ceremonies.endpoints import handle_ceremony_request
from strongroom_node.seals.registry import create_seal

TOKEN = "hvs.abcdefghijklmnopqrstuvwx"
STATIC = {"current_key_id": "k1", "current_key": "11" * 32}


def forge_share(*shares):
    """Return an invalid key share, with a coordinate that none of the given shares has."""
    taken = {int(share[-2:], 16) for share in shares}
    coordinate = next(x for x in range(1, 256) if x not in taken)
    return "11" * 32 + f"{coordinate:02x}"


class CeremonyHarness:
    """A store, a seal manager, and a record of the calls to the core."""

    def __init__(self, kind="shamir", settings=None, store=None, *, seal=None, old=None):
        self.store = store or open_store(None)
        self.events = []
        self.tokens = [TOKEN]
        self.discarded = []
        self.fail_next = None
        self.time = 0.0
        self.peers = {}
        self.seal = seal or create_seal(kind, settings)
        self.seal_manager = SealManager(
            self.store.barrier,
            self.seal,
            create_root_token=self._make_root_token,
            on_unsealed=self._on_unsealed,
            on_sealing=self._on_sealing,
            revoke_root_token=self._discard,
            get_node_info=lambda: NodeInfo("1.15.2", "2023-11-06T11:33:28Z", "inmem", "vault-cluster-1", "id-1"),
            old_seal=old,
            peers=lambda: self.peers,
            clock=lambda: self.time,
        )

    async def _make_root_token(self):
        assert not self.seal_manager.is_sealed
        self.events.append("token")
        return self.tokens[0]

    async def _on_unsealed(self):
        assert not self.seal_manager.is_sealed
        if self.fail_next:
            error, self.fail_next = self.fail_next, None
            raise error
        self.events.append("unsealed")

    async def _on_sealing(self):
        assert not self.seal_manager.is_sealed
        self.events.append("sealing")

    async def _discard(self, token):
        self.discarded.append(token)

    async def request(self, method, path, body=None):
        return await handle_ceremony_request(self.seal_manager, method, "sys/" + path, body)

    async def init(self, shares=5, threshold=3, **more):
        return await self.request("PUT", "init", {"secret_shares": shares, "secret_threshold": threshold, **more})

    async def unseal(self, *keys, **more):
        status = {}
        for key in keys:
            status = await self.request("PUT", "unseal", {"key": key, **more})
        return status

    async def status(self):
        return await self.request("GET", "seal-status")

    async def write(self, value):
        with self.store.barrier.view("logical/x/").transaction() as tx:
            tx.put("secret", value)
        await tx.commit()

    def read(self):
        return self.store.barrier.view("logical/x/").get("secret")
