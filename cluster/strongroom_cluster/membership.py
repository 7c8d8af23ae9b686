"""Cluster membership and the rules for changing it. No I/O.

A configuration is a log entry that lists all members. A node uses the latest configuration in its log, whether or not
it is committed (Raft dissertation §4.1). After a restart or a truncation it only has to reread the log, not replay
changes.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.formats import LATEST_FORMAT, OLDEST_FORMAT, PREVIOUS_FORMAT
from strongroom_storage import codec
from strongroom_storage.errors import CodecInvalid

# The key under which the state machine stores the configuration, for snapshots and compacted logs.
MEMBERS_KEY: Final = b"\x00members"

MEMBERS_MAX: Final = 64
NAME_CHARACTERS_MAX: Final = 253  # a node ID is a DNS name in a certificate
# The versions of a configuration's encoding. Only the last is written; the others have the first release's format.
_VERSION_BASE: Final = 1
_VERSION_WITH_GENERATION: Final = 2  # adds the generation
_VERSION_WITH_COMMON_FORMAT: Final = 3  # adds the format that all members read


class MembersInvalid(ClusterError):
    """A configuration cannot be decoded or is invalid."""


class MembershipChangeRejected(ClusterError):
    """A membership change is not currently allowed. The message gives the reason."""


@dataclass(frozen=True, slots=True)
class Members:
    """Node IDs and their cluster addresses. Learners receive the log but do not vote.

    `generation` increases with each quorum recovery by an operator; ordinary changes preserve it. `format` is
    the format of the log and the store, which all members can read. It never decreases, because written data remains.
    """

    voters: Mapping[str, str] = field(default_factory=dict)
    learners: Mapping[str, str] = field(default_factory=dict)
    generation: int = 0
    format: int = PREVIOUS_FORMAT

    def __post_init__(self) -> None:
        """Raise MembersInvalid for duplicate or invalid node IDs, or too many members."""
        names = [*self.voters, *self.learners]
        if len(set(names)) != len(names) or len(names) > MEMBERS_MAX:
            raise MembersInvalid("a node ID is duplicated, or there are too many members")
        if not all(0 < len(name) <= NAME_CHARACTERS_MAX for name in names):
            raise MembersInvalid("a node id is empty or too long")

    def __contains__(self, node: object) -> bool:
        """Return whether a node is a voter or a learner."""
        return node in self.voters or node in self.learners

    @property
    def addresses(self) -> dict[str, str]:
        """Return the address of every member."""
        return {**self.voters, **self.learners}

    @property
    def quorum(self) -> int:
        """Return the size of a majority of the voters."""
        return len(self.voters) // 2 + 1

    def with_learner(self, node: str, address: str) -> Members:
        """Return the configuration with a learner added. For an existing member, only the address changes."""
        if node in self.voters:
            return replace(self, voters={**self.voters, node: address})
        return replace(self, learners={**self.learners, node: address})

    def with_voter(self, node: str) -> Members:
        """Return the configuration with a learner promoted to voter. Raises MembershipChangeRejected."""
        if node not in self.learners:
            raise MembershipChangeRejected(f"{node} is not a learner")
        learners = dict(self.learners)
        address = learners.pop(node)
        return replace(self, voters={**self.voters, node: address}, learners=learners)

    def with_demoted(self, node: str) -> Members:
        """Return the configuration with a voter demoted to learner. Raises MembershipChangeRejected."""
        if node not in self.voters:
            raise MembershipChangeRejected(f"{node} is not a voter")
        address = self.voters[node]
        return self.without(node).with_learner(node, address)

    def without(self, node: str) -> Members:
        """Return the configuration with a member removed. Raises MembershipChangeRejected."""
        if node not in self:
            raise MembershipChangeRejected(f"{node} is not a member")
        voters = {name: address for name, address in self.voters.items() if name != node}
        if not voters:
            raise MembershipChangeRejected("the last voter cannot be removed")
        learners = {name: address for name, address in self.learners.items() if name != node}
        return replace(self, voters=voters, learners=learners)


def require_single_change(old: Members, new: Members) -> None:
    """Raise MembershipChangeRejected unless every majority of the old voters overlaps every majority of the new ones.

    This holds if at most one voter is added or removed (Raft dissertation §4.1).
    """
    if len(set(old.voters) ^ set(new.voters)) > 1:
        raise MembershipChangeRejected("only one voter may be added or removed at a time")
    if not new.voters:
        raise MembershipChangeRejected("a cluster must have at least one voter")
    if new.generation < old.generation or new.format < old.format:
        raise MembershipChangeRejected("the cluster configuration was changed concurrently")


def encode_members(members: Members) -> bytes:
    """Encode a configuration for the log. Equal configurations produce equal bytes."""
    nodes = [_to_sorted_pairs(members.voters), _to_sorted_pairs(members.learners)]
    return codec.pack([_VERSION_WITH_COMMON_FORMAT, *nodes, members.generation, members.format])


def decode_stored_members(stored: bytes | None) -> Members:
    """Decode a node's configuration, which is empty if none is stored yet."""
    return Members() if stored is None else decode_members(stored)


def decode_members(data: bytes) -> Members:
    """Decode the configuration in a log entry. Raises MembersInvalid."""
    try:
        decoded = codec.unpack(data)
    except CodecInvalid as error:
        raise MembersInvalid("the cluster configuration cannot be decoded") from error
    match decoded:
        case [version, list(voters), list(learners)] if (
            version == _VERSION_BASE and _are_pairs(voters) and _are_pairs(learners)
        ):
            return Members(dict(voters), dict(learners), format=OLDEST_FORMAT)
        case [version, list(voters), list(learners), int(generation)] if (
            version == _VERSION_WITH_GENERATION and _are_pairs(voters) and _are_pairs(learners) and generation > 0
        ):
            return Members(dict(voters), dict(learners), generation, OLDEST_FORMAT)
        case [version, list(voters), list(learners), int(generation), int(common_format)] if (
            version == _VERSION_WITH_COMMON_FORMAT
            and _are_pairs(voters)
            and _are_pairs(learners)
            and generation >= 0 < common_format
        ):
            if common_format > LATEST_FORMAT:
                raise MembersInvalid(
                    f"the cluster uses format {common_format}; this version supports {LATEST_FORMAT}: upgrade this node"
                )
            return Members(dict(voters), dict(learners), generation, common_format)
        case _:
            raise MembersInvalid("the cluster configuration is malformed or has an unsupported version")


def _to_sorted_pairs(nodes: Mapping[str, str]) -> list[list[str]]:
    return [[name, nodes[name]] for name in sorted(nodes)]


def _are_pairs(pairs: list[object]) -> bool:
    return all(
        isinstance(pair, list) and len(pair) == 2 and all(isinstance(text, str) for text in pair) for pair in pairs
    )
