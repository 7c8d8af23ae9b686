"""Recovery from permanent quorum loss: an operator specifies the members in `peers.json`.

The file is in the storage directory and has Vault's format: `[{"id": "...", "address": "host:port", "non_voter":
false}]`. At the next start it replaces the configuration and leaves the log unchanged. A normal election among the new
members follows: the most up-to-date log wins and is committed in full. No acknowledged entry that any survivor holds is
lost, however much their log tails differ. (Treating each local log as committed would make survivors diverge
permanently.) The file changes nothing on disk until `raft/startup/` has looked for a leader.

Each recovery increases the configuration's generation. The new configuration is saved in `RECOVERY_FILE`, and the first
leader appends it to the log. `RECOVERY_FILE` overrides the log's configuration until the log holds a configuration
with a higher generation than the one that the recovery replaced.
"""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from zlib import crc32

import structlog

from strongroom_client.common.paths import path_exists
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.membership import (
    MEMBERS_MAX,
    Members,
    MembersInvalid,
    decode_members,
    encode_members,
)
from strongroom_cluster.network.join import JoinRejected, validate_address
from strongroom_cluster.raft.disk.journal import RaftJournal
from strongroom_storage import codec
from strongroom_storage.errors import StorageError
from strongroom_storage.files import replace_file, sync_directory

_log = structlog.get_logger("strongroom.raft")

PEERS_FILE: Final = "peers.json"
APPLIED_PEERS_FILE: Final = "peers.json.applied"
# Next to the log, or in `raft/` under the configured path, where Vault expects it.
_PEERS_FILE_LOCATIONS: Final = (Path(PEERS_FILE), Path("raft", PEERS_FILE))
RECOVERY_FILE: Final = "rescue"
FENCE_FILE: Final = "fenced"
"""Holds the generation of a recovery that this node has learned of, but not applied (see `raft/fence.py`)."""

PEERS_BYTES_MAX: Final = 1 << 20  # fits the maximum number of members with the longest names
_FORMAT: Final = 1
_CRC_BYTES: Final = 4
_GENERATION_DIGITS_MAX: Final = 18  # fits a message's 63 bits
_PEER_KEYS: Final = frozenset({"id", "address", "non_voter", "force"})


class QuorumRecoveryRejected(ClusterError):
    """A recovery is not possible. The message names the file and the problem."""


@dataclass(frozen=True, slots=True)
class QuorumRecovery:
    """A configuration that overrides the log's until the log's generation is above `replaced_generation`."""

    members: Members
    replaced_generation: int

    def is_superseded_by(self, members: Members) -> bool:
        """Return whether a configuration from the log or the store is newer than the replaced one."""
        return members.generation > self.replaced_generation


@dataclass(frozen=True, slots=True)
class PendingRecovery:
    """A valid `peers.json` that has changed no file yet. `members` are to replace `current_members`."""

    directory: Path
    peers_file: Path
    members: Members
    current_members: Members
    is_forced: bool

    @property
    def recovery(self) -> QuorumRecovery:
        """Return the configuration that overrides the log's."""
        return QuorumRecovery(self.members, self.current_members.generation)

    def start(self, last_index: int) -> None:
        """Persist the configuration next to the log, and rename the file. Repeating this after a crash is safe."""
        members = self.members
        body = codec.pack([_FORMAT, encode_members(members), self.current_members.generation])
        replace_file(self.directory / RECOVERY_FILE, crc32(body).to_bytes(_CRC_BYTES, "big") + body)
        self.peers_file.replace(self.peers_file.with_name(APPLIED_PEERS_FILE))
        sync_directory(self.peers_file.parent)
        _log.warning(
            "quorum recovery: members replaced from the peers file",
            file=str(self.peers_file),
            old_voters=",".join(sorted(self.current_members.voters)),
            voters=",".join(sorted(members.voters)),
            learners=",".join(sorted(members.learners)),
            last_index=last_index,
        )


def find_peers_file(directory: Path) -> Path | None:
    """Return the path of `peers.json`, or None if there is none. Raises QuorumRecoveryRejected if there are two."""
    existing_files = [directory / location for location in _PEERS_FILE_LOCATIONS if path_exists(directory / location)]
    if len(existing_files) > 1:
        raise QuorumRecoveryRejected(f"both {existing_files[0]} and {existing_files[1]} exist: remove one")
    return existing_files[0] if existing_files else None


def parse_peers_file(path: Path, node_id: str) -> tuple[Members, bool]:
    """Return the members in `peers.json`, and whether an entry sets `force`.

    Raises QuorumRecoveryRejected unless the file is valid and includes this node.
    """
    if path.stat().st_size > PEERS_BYTES_MAX:
        raise QuorumRecoveryRejected(f"{path} is larger than {PEERS_BYTES_MAX} bytes")
    try:
        peers = json.loads(path.read_bytes())
    except (ValueError, RecursionError) as error:
        raise QuorumRecoveryRejected(f"{path} is not valid JSON: {error}") from error
    if not isinstance(peers, list) or not 0 < len(peers) <= MEMBERS_MAX:
        raise QuorumRecoveryRejected(
            f'{path} must be a list of 1 to {MEMBERS_MAX} objects {{"id", "address", "non_voter"}}'
        )
    voters: dict[str, str] = {}
    learners: dict[str, str] = {}
    for number, peer in enumerate(peers, 1):
        name, address, is_voter = _parse_peer(path, number, peer)
        if name in voters or name in learners or address in {*voters.values(), *learners.values()}:
            raise QuorumRecoveryRejected(f"{path}: entry {number} has a duplicate id or address")
        (voters if is_voter else learners)[name] = address
    if node_id not in voters and node_id not in learners:
        raise QuorumRecoveryRejected(f'{path} does not list this node, "{node_id}"')
    if not voters:
        raise QuorumRecoveryRejected(f"{path}: at least one node must be a voter")
    try:
        return Members(voters, learners), any(peer.get("force") for peer in peers)
    except MembersInvalid as error:
        raise QuorumRecoveryRejected(f"{path}: {error}") from error


def _parse_peer(path: Path, number: int, peer: Any) -> tuple[str, str, bool]:
    """Return an entry's node ID, its address and whether it is a voter. Raises QuorumRecoveryRejected."""
    match peer:
        case dict() if unknown := sorted(peer.keys() - _PEER_KEYS):
            raise QuorumRecoveryRejected(
                f"{path}: entry {number} has the unknown key {json.dumps(unknown[0][:64])};"
                ' the keys are "id", "address", "non_voter" and "force"'
            )
        case {"id": str(name), "address": str(address)} if name:
            pass
        case _:
            raise QuorumRecoveryRejected(
                f'{path}: entry {number} needs the strings "id" and "address"; "non_voter" is optional'
            )
    for key in ("non_voter", "force"):
        if not isinstance(peer.get(key, False), bool):
            raise QuorumRecoveryRejected(f'{path}: "{key}" of entry {number} must be true or false')
    try:
        validate_address(address)
    except JoinRejected as error:
        raise QuorumRecoveryRejected(f"{path}: the address of entry {number}: {error}") from error
    return name, address, not peer.get("non_voter")


def read_pending_recovery(
    directory: Path, node_id: str, current_members: Members, now: float
) -> PendingRecovery | None:
    """Return the recovery that `peers.json` requests, or None if there is no such file. Call at startup.

    `current_members` is the configuration in the log or the store, and `now` is in Unix seconds. Raises
    QuorumRecoveryRejected.
    """
    path = find_peers_file(directory)
    if path is None:
        return None
    members, is_forced = parse_peers_file(path, node_id)
    if not current_members.voters:
        raise QuorumRecoveryRejected(f"{path}: this node has no cluster state to recover; remove the file")
    # The timestamp makes this generation newer than that of an earlier recovery on another survivor, whose log this
    # node may not have.
    generation = max(current_members.generation + 1, load_fence(directory, current_members) + 1, int(now))
    members = Members(members.voters, members.learners, generation, current_members.format)
    return PendingRecovery(directory, path, members, current_members, is_forced)


def accept_missing_entries(journal: RaftJournal) -> None:
    """Continue without the acknowledged entries that the log lacks, as a recovery must."""
    ack_watermark = journal.ack_watermark
    if ack_watermark.has_missing_entries:
        _log.warning(
            "quorum recovery: continuing without the missing acknowledged entries",
            last_index=journal.end.last_index,
            acknowledged_index="unknown" if ack_watermark.is_index_unknown else ack_watermark.watermark.last_index,
        )
        ack_watermark.accept_loss(journal.end)


def load_quorum_recovery(directory: Path, stored_members: Members) -> QuorumRecovery | None:
    """Return the recovery in progress, or None if there is none or the stored configuration supersedes it.

    Raises QuorumRecoveryRejected if its file is corrupt: without it, this node would revert to members that no longer
    exist.
    """
    path = directory / RECOVERY_FILE
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        return None
    body = content[_CRC_BYTES:]
    try:
        is_intact = int.from_bytes(content[:_CRC_BYTES], "big") == crc32(body)
        match codec.unpack(body) if is_intact else None:
            case [version, bytes(members), int(replaced_generation)] if version == _FORMAT:
                quorum_recovery = QuorumRecovery(decode_members(members), replaced_generation)
            case _:
                raise QuorumRecoveryRejected(
                    f"{path} is corrupt; write {PEERS_FILE} again, or let the node rejoin with an empty directory"
                )
    except (StorageError, MembersInvalid) as error:
        raise QuorumRecoveryRejected(f"{path} is corrupt; write {PEERS_FILE} again") from error
    if quorum_recovery.is_superseded_by(stored_members):
        complete_quorum_recovery(directory)
        return None
    return quorum_recovery


def complete_quorum_recovery(directory: Path) -> None:
    """Delete the recovery file once the store holds a newer configuration, which takes precedence from now on."""
    (directory / RECOVERY_FILE).unlink(missing_ok=True)
    sync_directory(directory)
    _log.info("quorum recovery completed")


def load_fence(directory: Path, members: Members) -> int:
    """Return the generation that fences a node with the configuration `members`, or 0."""
    try:
        content = (directory / FENCE_FILE).read_bytes()
    except FileNotFoundError:
        return 0
    # A corrupt file still shows that there is a later generation.
    return int(content) if content.isdigit() and len(content) <= _GENERATION_DIGITS_MAX else members.generation + 1


def save_fence(directory: Path, generation: int) -> None:
    """Persist the generation that fences this node. 0 lifts the fence."""
    if generation:
        replace_file(directory / FENCE_FILE, str(generation).encode())
    else:
        (directory / FENCE_FILE).unlink(missing_ok=True)
        sync_directory(directory)
