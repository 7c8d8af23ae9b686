"""After remove-peer, rotate and rekey in any order, the keys stolen from a member grant no access."""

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
from strongroom_cluster.network.identity_guard import IdentityGuard
from strongroom_cluster.network.join import JoinCandidate, JoinFailed, derive_join_key, solve_challenge
from strongroom_cluster.raft.restore.installation import RaftFileJournal
from strongroom_cluster.record import KIND_COMMAND
from strongroom_cluster.recovery import StoreDirectory
from strongroom_cluster.tls.certificates import ClusterCA, issue_node_certificate
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_node.core.ceremonies.stored_keys import ROOT_KEY_PATH
from strongroom_node.ha.cluster_ca import StoredCA
from strongroom_node.ha.node_records import NodeRecord
from strongroom_node.ha.node_status import ECHO_HEADER
from strongroom_node.ha.root_key_distribution import ROOT_KEY_REQUEST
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


class StolenKeys:
    """A copy of a member's memory and disk at one moment, and the operations that can be tried with it later."""

    def __init__(self, cluster: Cluster, node: Node, folder: Path) -> None:
        cluster.pause(node)
        shutil.copytree(node.folder / "data", folder)
        cluster.resume(node)
        backend = LMDBBackend(folder / "store", read_only=True)
        stolen_records = list(iterate_records(folder, backend))
        barrier = Barrier(backend, None)
        self.seal = ShamirSeal().with_key(combine_shares([decode_share(each) for each in cluster.shares[:2]], 2))
        barrier.unseal(self.unwrap_root_key(barrier.get_plain(ROOT_KEY_PATH)))
        self.thief = Thief(barrier)
        self.thief.learn(stolen_records)
        self.root_key = barrier.keys.root_key()
        self.batch_key = barrier.view("token/").get("batch-key")
        self.cas = msgpack.decode(barrier.view("core/raft/").get("authorities"), type=list[StoredCA])
        barrier.seal()
        backend.close()

    def unwrap_root_key(self, wrapped: bytes) -> bytes:
        """Unwrap a root key with the stolen shares."""
        return asyncio.run(self.seal.unwrap(wrapped)).reveal().removeprefix(b"root\x00")

    def forge_token(self, *policies: str) -> str:
        """Return a batch token encrypted with the stolen key."""
        return batch.encrypt_token(
            self.batch_key,
            TokenEntry(key="", policies=policies, path="auth/token/create", creation_time=time.time(), creation_ttl=3600, type="batch"),
        )  # fmt: skip

    def is_certificate_accepted(self, node: Node, name: str) -> bool:
        """Return whether a member accepts a certificate issued by the stolen CA, for a request or an identity query."""

        async def query(ca: StoredCA) -> bool:
            guard = IdentityGuard(name, dict, timeout_seconds=SECONDS_MAX)
            guard.apply_credentials(self._issue_certificate(ca, name))
            return await guard.query(node.name, f"127.0.0.1:{node.cluster_port}") is not None

        return self.request_root_key(node, name) or any(asyncio.run(query(ca)) for ca in self.cas)

    def request_root_key(self, node: Node, name: str) -> bool:
        """Return whether a member accepts the request. It never returns the key, but sends it to `name`'s address."""
        return self._send_as_member(node, name, ROOT_KEY_REQUEST, b"")

    def announce_false_address(self, node: Node, name: str) -> None:
        """Report a new address to the active node in a member's name."""
        moved = NodeRecord(cluster_address=f"https://127.0.0.1:{free_port()}")
        self._send_as_member(node, name, ECHO_HEADER, msgpack.encode(moved))

    def _issue_certificate(self, ca: StoredCA, name: str) -> NodeCredentials:
        trusted = b"".join(each.certificate for each in self.cas)
        return issue_node_certificate(ClusterCA(ca.certificate, SecretBytes(ca.key)), name, other_ca=trusted)

    def _send_as_member(self, node: Node, name: str, header: dict[str, str], payload: bytes) -> bool:
        """Return whether a member responds, and check that the response has no payload."""

        async def send(ca: StoredCA) -> bool:
            sender = ForwardSender(self._issue_certificate(ca, name))
            try:
                address = f"127.0.0.1:{node.cluster_port}"
                response = await sender.forward(node.name, address, header, payload, SECONDS_MAX)
            except ClusterError:
                return False
            else:
                assert not response.payload
                return True
            finally:
                await sender.close()

        return any(asyncio.run(send(ca)) for ca in self.cas)

    def may_join(self, node: Node) -> bool:
        """Return whether the stolen root key solves the join challenge."""
        response_data = node.request("POST", "sys/storage/raft/bootstrap/challenge", {"server_id": "thief"}).data
        challenge = base64.b64decode(response_data["challenge"])
        try:
            solve_challenge(derive_join_key(self.root_key), challenge, JoinCandidate("thief", "127.0.0.1:1"))
        except JoinFailed:
            return False
        return True

    def can_decrypt(self, folder: Path, marker: bytes) -> bool:
        """Return whether a later copy of a member's directory reveals a value that contains `marker`."""
        backend = LMDBBackend(folder / "store", read_only=True)
        later = list(iterate_records(folder, backend))
        backend.close()
        for key, record in later:
            if key == ROOT_KEY_PATH.encode():
                with contextlib.suppress(SealError):
                    self.thief.roots.add(self.unwrap_root_key(record[BODY_OFFSET:]))
        self.thief.learn(later)
        return any(
            marker in (self.thief.reads(key, record) or b"") for key, record in later if not key.startswith(b"\0")
        )


def iterate_records(folder: Path, backend: LMDBBackend):
    """Yield every record in a data directory, including overwritten ones in the journal."""
    seek = backend.create_seeker()
    key = b""
    while (record_key := seek(key)) is not None:
        yield record_key, backend.get(record_key)
        key = record_key + b"\0"
    opened = StoreDirectory(folder)
    journal = RaftFileJournal(opened, rewrite=False)
    for entry in journal.replay(0):
        if entry.data[0] == KIND_COMMAND:
            flat = decode_write(entry.data[1:])
            yield from ((key, INDEX.pack(0) + body) for key, body in zip(flat[::2], flat[1::2], strict=True) if body)
    journal.close()
    opened.unlock()


def rekey(cluster: Cluster) -> None:
    attempt = cluster.root(cluster.leader(), "PUT", "sys/rekey/init", {"secret_shares": 3, "secret_threshold": 2}).body
    for share in cluster.shares[:2]:
        result = cluster.root(
            cluster.leader(), "PUT", "sys/rekey/update", {"key": share, "nonce": attempt["nonce"]}
        ).body
    cluster.shares = result["keys_base64"]


@pytest.mark.guarantee(label="G20")
@pytest.mark.integration
@pytest.mark.parametrize("order", [ORDERS[0], *(pytest.param(order, marks=pytest.mark.slow) for order in ORDERS[1:])])
def test_stolen_member_keys_grant_no_access_after_remove_rotate_and_rekey(tmp_path: Path, order: str) -> None:
    with running_cluster(tmp_path / "cluster", 3, SHAMIR) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv"})
        cluster.root(cluster["n0"], "POST", "secret/a", {"value": "old-value"})
        cluster.root(cluster["n0"], "POST", "sys/policies/acl/reader", {"policy": POLICY})
        compromised = cluster.standbys()[0]
        stolen = StolenKeys(cluster, compromised, tmp_path / "loot")
        others = [node for node in cluster if node is not compromised]
        # The stolen keys work at first; otherwise the rest of the test would prove nothing.
        assert stolen.can_decrypt(tmp_path / "loot", b"old-value")
        assert others[0].request("GET", "secret/a", token=stolen.forge_token("reader")).status == 200
        assert others[0].request("GET", "secret/a", token=stolen.forge_token("root")).status == 403
        assert stolen.is_certificate_accepted(others[0], others[1].name)
        assert stolen.may_join(cluster.leader())
        # Even now, the thief cannot act as a member that is running.
        assert not stolen.request_root_key(others[0], others[1].name)
        addresses = {name: server["address"] for name, server in cluster.servers().items()}
        for name in addresses.keys() - {cluster.leader().name}:
            stolen.announce_false_address(cluster.leader(), name)
        assert {name: server["address"] for name, server in cluster.servers().items()} == addresses
        assert len(cluster.voters()) == 3

        for command in order.split():
            if command == "rekey":
                rekey(cluster)
            elif command == "rotate":
                cluster.root(cluster.leader(), "PUT", "sys/rotate")
            else:
                cluster.root(cluster.leader(), "POST", "sys/storage/raft/remove-peer", {"server_id": compromised.name})
            for node in others:
                stolen.is_certificate_accepted(node, compromised.name)

        def is_rotation_complete() -> bool:
            status = cluster.root(cluster.leader(), "GET", "sys/storage/raft/authority").data
            return len(status["authorities"]) == 1 and not status["waiting_for"]

        cluster.wait(is_rotation_complete, "every member has another certificate")
        cluster.root(others[0], "POST", "secret/a", {"value": "new-value"})
        for node in others:
            cluster.wait(
                lambda node=node: not stolen.is_certificate_accepted(node, others[0].name),
                "the old CA is retired",
            )
            for name in (*cluster.nodes, "thief"):
                assert not stolen.is_certificate_accepted(node, name)
            for policy in ("reader", "root"):
                assert node.request("GET", "secret/a", token=stolen.forge_token(policy)).status == 403
            assert node.request("GET", "secret/a", token=cluster.token).data["value"] == "new-value"
        assert not stolen.may_join(cluster.leader())
        cluster.pause(others[0])
        shutil.copytree(others[0].folder / "data", tmp_path / "later")
        cluster.resume(others[0])
        assert not stolen.can_decrypt(tmp_path / "later", b"new-value")
        assert stolen.can_decrypt(tmp_path / "later", b"old-value")
