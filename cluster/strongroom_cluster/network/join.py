"""The join protocol: a new node proves that it can unseal the cluster, and is admitted. No I/O except randomness.

The proof uses the *join key*, which is derived from the root key. It is stored wrapped by the seal, and any client can
fetch the wrapped form: unwrapping it takes the same unseal keys or KMS as the root key. Times are passed in.

1. The new node requests a challenge for its ID: a nonce, encrypted under a key derived from the join key.
2. It responds with a proof: a MAC of its ID, address and role, with that nonce as the key.
3. The active node verifies the proof, checks that the membership allows the join, and issues a certificate.
4. The new node decrypts the grant: its certificate and key, the CA and the members, encrypted like the nonce.

These requests are unauthenticated and may use plain HTTP. A challenge is therefore stateless (it carries its own
encrypted state), a flood of challenges blocks no join, and only a holder of the join key can read the responses. Each
challenge is valid for one proof, at the node that issued it, for one minute.
"""

import hmac
import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from strongroom_cluster.autopilot import PeerStatus
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.membership import MEMBERS_MAX, Members, decode_members, encode_members
from strongroom_cluster.network.tcp_ports import parse_port
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_storage import codec
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.errors import CodecInvalid, FrameInvalid

NEW_CHALLENGE_ADVICE: Final = "request a new one"
"""The suffix of each error message that a retry with a new challenge can resolve. Joining nodes match on this text."""

CHALLENGE_TTL_SECONDS: Final = 60.0
CHALLENGE_BYTES_MAX: Final = 1024
GRANT_BYTES_MAX: Final = 256 << 10
SOLVED_CHALLENGES_MAX: Final = 1024
# After this many challenges, a key is derived from a new salt, so that even a flood stays far below AES-GCM's limit.
CHALLENGES_PER_SALT_MAX: Final = 1 << 24

# A voter that has been unreachable this long may be replaced by a wiped node with the same ID. This is much longer than
# a process pause or a reconnect.
REPLACEABLE_AFTER_SECONDS: Final = 5.0
# A voter that responded within this time counts toward the quorum. Heartbeats come every 0.05 s to 0.5 s.
RESPONSIVE_WITHIN_SECONDS: Final = 1.0

_SALT_BYTES: Final = 16
_NONCE_BYTES: Final = 32
_KEY_BYTES: Final = 32
_JOIN_KEY_LABEL: Final = b"strongroom join key 1"
_CHALLENGE_LABEL: Final = b"strongroom join challenge 1"
_GRANT_LABEL: Final = b"strongroom join grant 1"
_PROOF_LABEL: Final = b"strongroom join proof 1"
_NODE_ID: Final = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9._-]{0,126}[A-Za-z0-9])?")
_HOST: Final = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9._-]{0,251}[A-Za-z0-9])?")


class JoinRejected(ClusterError):
    """A node may not join. The message is safe to return to an unauthenticated client."""


class JoinFailed(ClusterError):
    """The active node's response is unusable: another seal, another cluster, or modified in transit."""


@dataclass(frozen=True, slots=True)
class JoinCandidate:
    """A node that requests to join.

    A `non_voter` is never promoted. `max_format` is the latest storage format that the node supports.
    """

    node_id: str
    address: str  # host:port of its cluster listener
    non_voter: bool = False
    max_format: int = LATEST_FORMAT


@dataclass(frozen=True, slots=True)
class JoinGrant:
    """What a new node needs in order to participate in the cluster."""

    credentials: NodeCredentials
    members: Members


def validate_node_id(node_id: str) -> str:
    """Return the ID. Raises JoinRejected unless it is 1 to 128 letters, digits, dots, dashes and underscores."""
    if not _NODE_ID.fullmatch(node_id):
        raise JoinRejected("a node ID must consist of 1 to 128 letters, digits, dots, dashes and underscores")
    return node_id


def validate_address(address: str) -> str:
    """Return the address. Raises JoinRejected unless it is a host:port that another node could dial."""
    host, colon, port = address.rpartition(":")
    if not colon or "://" in address or not parse_port(port):
        raise JoinRejected("a cluster address must be host:port, without a scheme or path")
    is_bracketed = host.startswith("[") and host.endswith("]")
    try:
        parsed = ipaddress.ip_address(host[1:-1] if is_bracketed else host)
    except ValueError:
        if is_bracketed or not _HOST.fullmatch(host):
            raise JoinRejected("a cluster address has no valid host") from None
        return address
    if is_bracketed is not (parsed.version == 6) or "%" in host:
        raise JoinRejected("a cluster address must be host:port, with an IPv6 host in brackets")
    if parsed.is_unspecified or parsed.is_multicast:
        raise JoinRejected("a cluster address must not be an unspecified or multicast address")
    return address


def require_replaceable(
    peers: Iterable[PeerStatus],
    node_id: str,
    replaceable_after_seconds: float = REPLACEABLE_AFTER_SECONDS,
    responsive_within_seconds: float = RESPONSIVE_WITHIN_SECONDS,
) -> None:
    """Raise JoinRejected unless a voter may be removed to make way for a wiped node with the same ID.

    If the voter still responds, the candidate is a different machine with a duplicate ID. The other voters must also
    have a quorum, or the removal could not be committed.
    """
    voters = {peer.node_id: peer for peer in peers if peer.is_voter}
    existing_voter = voters.pop(node_id, None)
    if existing_voter is None or existing_voter.seconds_since_contact < replaceable_after_seconds:
        raise JoinRejected(
            "a voter with this node ID is in the cluster and responded recently; stop it or remove it first"
        )
    if sum(peer.seconds_since_contact < responsive_within_seconds for peer in voters.values()) <= len(voters) // 2:
        raise JoinRejected("a voter with this node ID is in the cluster, and there is no quorum without it")


def require_admissible(members: Members, candidate: JoinCandidate, peers: Iterable[PeerStatus] = ()) -> None:
    """Raise JoinRejected unless the candidate may join now. `peers` is the active node's view of the members.

    A member that rejoins has an empty disk and has lost what it acknowledged, so it must be removed first.
    """
    if candidate.max_format < members.format:
        raise JoinRejected("the node runs an older version than the cluster: upgrade it before joining")
    if candidate.node_id in members.voters:
        require_replaceable(peers, candidate.node_id)
    owner = {address: name for name, address in members.addresses.items()}.get(candidate.address)
    if owner is not None and owner != candidate.node_id:
        raise JoinRejected(
            f'the member "{owner}", a different node, already has the cluster_addr {candidate.address}:'
            " use a unique address, or remove that member"
        )
    if candidate.node_id not in members and len(members.addresses) >= MEMBERS_MAX:
        raise JoinRejected(f"the cluster has reached the limit of {MEMBERS_MAX} members")


# The active node


class JoinChallenger:
    """Issues challenges and verifies proofs on an unsealed node. Times are seconds of a monotonic clock."""

    def __init__(self, join_key: SecretBytes) -> None:
        self._join_key = SecretBytes(join_key.reveal())
        self._salted_keys: list[_SaltedKey] = []
        self._solved_challenges: dict[bytes, float] = {}

    def wipe(self) -> None:
        """Wipe the join key when the node is sealed. This invalidates outstanding challenges."""
        self._join_key.wipe()
        self._salted_keys = []

    def issue_challenge(self, node_id: str, now: float) -> bytes:
        """Issue a challenge for one node: salt | encrypted nonce, ID and expiry. Raises JoinRejected."""
        validate_node_id(node_id)
        if not self._salted_keys or self._salted_keys[0].aead.encryptions >= CHALLENGES_PER_SALT_MAX:
            new_salt = random_bytes(_SALT_BYTES)
            self._salted_keys = [
                _SaltedKey(new_salt, AEAD(_derive_subkey(self._join_key, new_salt, _CHALLENGE_LABEL))),
                *self._salted_keys[:1],
            ]
        current = self._salted_keys[0]
        plaintext = codec.pack([random_bytes(_NONCE_BYTES), node_id, now + CHALLENGE_TTL_SECONDS])
        return current.salt + current.aead.seal(plaintext, _CHALLENGE_LABEL + current.salt)

    def verify_proof(self, challenge: bytes, proof: bytes, candidate: JoinCandidate, now: float) -> None:
        """Raise JoinRejected unless `proof` shows that `candidate` decrypted `challenge`. Replays are rejected."""
        validate_node_id(candidate.node_id)
        validate_address(candidate.address)
        decrypted = self._decrypt_own_challenge(challenge)
        if decrypted is None:
            raise JoinRejected(f"the challenge has expired or was not issued by this node: {NEW_CHALLENGE_ADVICE}")
        nonce, node_id, expires_at = decrypted
        if not hmac.compare_digest(proof, _compute_proof(nonce, candidate)) or node_id != candidate.node_id:
            raise JoinRejected("the challenge response is invalid: the node has a different seal")
        if now >= expires_at:
            raise JoinRejected(f"the challenge has expired: {NEW_CHALLENGE_ADVICE}")
        self._solved_challenges = {
            solved_nonce: expiry for solved_nonce, expiry in self._solved_challenges.items() if expiry > now
        }
        if nonce in self._solved_challenges:
            raise JoinRejected(f"the challenge was already used: {NEW_CHALLENGE_ADVICE}")
        if len(self._solved_challenges) >= SOLVED_CHALLENGES_MAX:
            raise JoinRejected("too many nodes are joining at once: try again in a minute")
        self._solved_challenges[nonce] = expires_at

    def encrypt_grant(
        self, challenge: bytes, candidate: JoinCandidate, credentials: NodeCredentials, members: Members
    ) -> bytes:
        """Encrypt the credentials and the membership for the candidate that solved `challenge`."""
        packed = codec.pack(
            [credentials.certificate, credentials.key.reveal(), credentials.trusted_cas, encode_members(members)]
        )
        salt = random_bytes(_SALT_BYTES)
        return salt + AEAD(_derive_subkey(self._join_key, salt, _GRANT_LABEL)).seal(
            packed, _build_associated_data(challenge, candidate.node_id)
        )

    def _decrypt_own_challenge(self, challenge: bytes) -> tuple[bytes, str, float] | None:
        if len(challenge) > CHALLENGE_BYTES_MAX:
            return None
        salted_key = next((key for key in self._salted_keys if challenge.startswith(key.salt)), None)
        try:
            return None if salted_key is None else _read_challenge(salted_key.aead, challenge)
        except FrameInvalid:
            return None


@dataclass(frozen=True, slots=True)
class _SaltedKey:
    salt: bytes
    aead: AEAD = field(repr=False)


# The new node


def solve_challenge(join_key: SecretBytes, challenge: bytes, candidate: JoinCandidate) -> bytes:
    """Compute the proof that this node has the join key. Raises JoinFailed if the challenge used another key."""
    if not _SALT_BYTES < len(challenge) <= CHALLENGE_BYTES_MAX:
        raise JoinFailed("the challenge has an invalid size")
    try:
        nonce, node_id, _ = _read_challenge(
            AEAD(_derive_subkey(join_key, challenge[:_SALT_BYTES], _CHALLENGE_LABEL)), challenge
        )
    except FrameInvalid:
        raise JoinFailed("the challenge was issued by a cluster with a different seal") from None
    if node_id != candidate.node_id:
        raise JoinFailed("the challenge is for another node")
    return _compute_proof(nonce, candidate)


def decrypt_grant(join_key: SecretBytes, ciphertext: bytes, challenge: bytes, candidate: JoinCandidate) -> JoinGrant:
    """Decrypt the active node's grant. Raises JoinFailed."""
    if not _SALT_BYTES < len(ciphertext) <= GRANT_BYTES_MAX:
        raise JoinFailed("the active node's grant has an invalid size")
    cipher = AEAD(_derive_subkey(join_key, ciphertext[:_SALT_BYTES], _GRANT_LABEL))
    try:
        match codec.unpack(cipher.open(ciphertext, _build_associated_data(challenge, candidate.node_id), _SALT_BYTES)):
            case [bytes(certificate), bytes(key), bytes(trusted_cas), bytes(members), *_]:
                return JoinGrant(NodeCredentials(certificate, SecretBytes(key), trusted_cas), decode_members(members))
            case _:
                raise JoinFailed("the active node's grant is malformed")
    except FrameInvalid, CodecInvalid:
        raise JoinFailed("the active node's grant cannot be decrypted") from None


# Shared by the active node and the new node


def derive_join_key(root_key: bytes) -> SecretBytes:
    """Derive the join key from the root key with HKDF (RFC 5869). It reveals nothing about the root key."""
    return SecretBytes(HKDF(hashes.SHA256(), _KEY_BYTES, None, _JOIN_KEY_LABEL).derive(root_key))


def _derive_subkey(join_key: SecretBytes, salt: bytes, purpose: bytes) -> bytes:
    if len(join_key) != _KEY_BYTES:
        raise JoinRejected("this node is sealed")
    return HKDF(hashes.SHA256(), _KEY_BYTES, salt, purpose).derive(join_key.reveal())


def _read_challenge(cipher: AEAD, challenge: bytes) -> tuple[bytes, str, float]:
    """Decrypt a challenge into its nonce, node ID and expiry. Raises FrameInvalid."""
    nonce, node_id, expires_at, *_ = codec.unpack(
        cipher.open(challenge, _CHALLENGE_LABEL + challenge[:_SALT_BYTES], _SALT_BYTES)
    )
    return nonce, node_id, expires_at


def _compute_proof(nonce: bytes, candidate: JoinCandidate) -> bytes:
    message = codec.pack([_PROOF_LABEL, candidate.node_id, candidate.address, candidate.non_voter])
    return hmac.digest(nonce, message, "sha256")


def _build_associated_data(challenge: bytes, node_id: str) -> bytes:
    """Build the associated data that binds a grant to its challenge and node."""
    return codec.pack([_GRANT_LABEL, challenge, node_id])
