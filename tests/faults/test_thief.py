"""Somebody took everything that a member had. After "remove, rotate, rekey", in any order, none of it opens a door."""

import asyncio
import base64
import contextlib
import itertools
import shutil
import time
from pathlib import Path

import pytest
from msgspec import msgpack
from support.harness.clusters.cluster import SHAMIR, Cluster, Node, running_cluster
from support.harness.faults.former_member import Thief
from support.servers.server import free_port

from strongroom_cluster.command import decode_write
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.forwarding.sender import ForwardSender
from strongroom_cluster.network.join import JoinCandidate, JoinFailed, derive_join_key, solve_challenge
from strongroom_cluster.raft.restore.installation import RaftFileJournal
from strongroom_cluster.record import KIND_COMMAND
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.tls.certificates import ClusterCA, issue_node_certificate
from strongroom_node.core.ceremonies.root_key_store import ROOT_KEY_PATH
from strongroom_node.ha.cluster import ECHO
from strongroom_node.ha.cluster_ca import StoredCA
from strongroom_node.ha.root_key_distribution import ROOT_KEY_REQUEST
from strongroom_node.ha.roster import NodeRecord
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_node.tokens import batch
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.entry import BODY_OFFSET, INDEX
from strongroom_storage.seal.errors import SealError
from strongroom_storage.seal.shares import combine_shares, decode_share

ORDERS = [" ".join(order) for order in itertools.permutations(["remove", "rotate", "rekey"])]
POLICY = 'path "secret/*" { capabilities = ["read"] }'
SECONDS_MAX = 3.0


class Loot:
    """What a member had in its memory and on its disk at one moment, and what can be tried with it later."""

    def __init__(self, cluster: Cluster, node: Node, folder: Path) -> None:
        cluster.pause(node)
        shutil.copytree(node.folder / "data", folder)
        cluster.resume(node)
        backend = LMDBBackend(folder / "store", read_only=True)
        kept = list(records(folder, backend))
        barrier = Barrier(backend, None)
        self.seal = ShamirSeal().with_key(combine_shares([decode_share(each) for each in cluster.shares[:2]], 2))
        barrier.unseal(self.root_of(barrier.get_plain(ROOT_KEY_PATH)))
        self.thief = Thief(barrier)
        self.thief.learn(kept)
        self.root_key = barrier.keys.root_key()
        self.batch_key = barrier.view("token/").get("batch-key")
        self.authorities = msgpack.decode(barrier.view("core/raft/").get("authorities"), type=list[StoredCA])
        barrier.seal()
        backend.close()

    def root_of(self, wrapped: bytes) -> bytes:
        """The root key that the stolen shares open."""
        return asyncio.run(self.seal.unwrap(wrapped)).reveal().removeprefix(b"root\x00")

    def token(self, *policies: str) -> str:
        """A batch token of nobody."""
        return batch.encrypt_token(
            self.batch_key,
            TokenEntry(key="", policies=policies, path="auth/token/create", creation_time=time.time(), creation_ttl=3600, type="batch"),
        )  # fmt: skip

    def is_believed(self, node: Node, name: str) -> bool:
        """Whether a member listens to who shows a certificate made with the stolen authority.

        It never tells the root key: that goes to the address of the member whose name is in the certificate.
        """
        return self._asks(node, name, ROOT_KEY_REQUEST, b"")

    def misleads(self, node: Node, name: str) -> None:
        """Tell the active node in a member's name that it has moved to where the thief listens."""
        moved = NodeRecord(cluster_address=f"https://127.0.0.1:{free_port()}")
        assert self._asks(node, name, ECHO, msgpack.encode(moved))

    def _asks(self, node: Node, name: str, header: dict[str, str], payload: bytes) -> bool:
        """Whether a member answers; the root key is in no answer."""

        async def ask(authority: StoredCA) -> bool:
            trusted = b"".join(each.certificate for each in self.authorities)
            made = issue_node_certificate(
                ClusterCA(authority.certificate, SecretBytes(authority.key)), name, time.time(), also_trusted=trusted
            )
            sender = ForwardSender(made)
            try:
                address = f"127.0.0.1:{node.cluster_port}"
                told = await sender.forward(node.name, address, header, payload, SECONDS_MAX)
            except ClusterError:
                return False
            else:
                assert not told.payload
                return True
            finally:
                await sender.close()

        return any(asyncio.run(ask(authority)) for authority in self.authorities)

    def may_join(self, node: Node) -> bool:
        """Whether the stolen root key answers the question at the door."""
        asked = node.request("POST", "sys/storage/raft/bootstrap/challenge", {"server_id": "thief"}).data
        challenge = base64.b64decode(asked["challenge"])
        try:
            solve_challenge(derive_join_key(self.root_key), challenge, JoinCandidate("thief", "127.0.0.1:1"))
        except JoinFailed:
            return False
        return True

    def finds(self, folder: Path, marker: bytes) -> bool:
        """Whether a later copy of a member's folder gives away a value with `marker` in it."""
        backend = LMDBBackend(folder / "store", read_only=True)
        later = list(records(folder, backend))
        backend.close()
        for key, record in later:
            if key == ROOT_KEY_PATH.encode():
                with contextlib.suppress(SealError):
                    self.thief.roots.add(self.root_of(record[BODY_OFFSET:]))
        self.thief.learn(later)
        return any(
            marker in (self.thief.reads(key, record) or b"") for key, record in later if not key.startswith(b"\0")
        )


def records(folder: Path, backend: LMDBBackend):
    """Every record that a folder holds, also those that were replaced and are in its journal."""
    seek = backend.create_seeker()
    key = b""
    while (found := seek(key)) is not None:
        yield found, backend.get(found)
        key = found + b"\0"
    opened = StoreDirectory(folder)
    journal = RaftFileJournal(opened, trusted_index=0, rewrite=False)
    for entry in journal.replay(0):
        if entry.data[0] == KIND_COMMAND:
            flat = decode_write(entry.data[1:])
            yield from ((key, INDEX.pack(0) + body) for key, body in zip(flat[::2], flat[1::2], strict=True) if body)
    journal.close()
    opened.unlock()


def rekey(cluster: Cluster) -> None:
    begun = cluster.root(cluster.leader(), "PUT", "sys/rekey/init", {"secret_shares": 3, "secret_threshold": 2}).body
    for share in cluster.shares[:2]:
        done = cluster.root(cluster.leader(), "PUT", "sys/rekey/update", {"key": share, "nonce": begun["nonce"]}).body
    cluster.shares = done["keys_base64"]


@pytest.mark.parametrize("order", [ORDERS[0], *(pytest.param(order, marks=pytest.mark.slow) for order in ORDERS[1:])])
def test_who_had_a_members_keys_is_shut_out(tmp_path: Path, order: str) -> None:
    with running_cluster(tmp_path / "cluster", 3, SHAMIR) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv"})
        cluster.root(cluster["n0"], "POST", "secret/a", {"value": "old-value"})
        cluster.root(cluster["n0"], "POST", "sys/policies/acl/reader", {"policy": POLICY})
        broken = cluster.standbys()[0]
        loot = Loot(cluster, broken, tmp_path / "loot")
        others = [node for node in cluster if node is not broken]
        # All of it works, so that the rest of this test says something.
        assert loot.finds(tmp_path / "loot", b"old-value")
        assert others[0].request("GET", "secret/a", token=loot.token("reader")).status == 200
        assert others[0].request("GET", "secret/a", token=loot.token("root")).status == 403
        assert loot.is_believed(others[0], others[1].name)
        assert loot.may_join(cluster.leader())
        at = {name: server["address"] for name, server in cluster.servers().items()}
        for name in at.keys() - {cluster.leader().name}:
            loot.misleads(cluster.leader(), name)
        assert {name: server["address"] for name, server in cluster.servers().items()} == at
        assert len(cluster.voters()) == 3

        for command in order.split():
            if command == "rekey":
                rekey(cluster)
            elif command == "rotate":
                cluster.root(cluster.leader(), "PUT", "sys/rotate")
            else:
                cluster.root(cluster.leader(), "POST", "sys/storage/raft/remove-peer", {"server_id": broken.name})
            for node in others:
                loot.is_believed(node, broken.name)

        def is_over() -> bool:
            told = cluster.root(cluster.leader(), "GET", "sys/storage/raft/authority").data
            return len(told["authorities"]) == 1 and not told["waiting_for"]

        cluster.wait(is_over, "every member has another certificate")
        cluster.root(others[0], "POST", "secret/a", {"value": "new-value"})
        for node in others:
            cluster.wait(lambda node=node: not loot.is_believed(node, others[0].name), "the old authority has ended")
            for name in (*cluster.nodes, "thief"):
                assert not loot.is_believed(node, name)
            for policy in ("reader", "root"):
                assert node.request("GET", "secret/a", token=loot.token(policy)).status == 403
            assert node.request("GET", "secret/a", token=cluster.token).data["value"] == "new-value"
        assert not loot.may_join(cluster.leader())
        cluster.pause(others[0])
        shutil.copytree(others[0].folder / "data", tmp_path / "later")
        cluster.resume(others[0])
        assert not loot.finds(tmp_path / "later", b"new-value")
        assert loot.finds(tmp_path / "later", b"old-value")
