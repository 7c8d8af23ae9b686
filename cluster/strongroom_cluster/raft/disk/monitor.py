"""Tracking of local and peer disk space, and the decision to transfer leadership when space runs out."""

from strongroom_cluster.raft.clock import now
from strongroom_cluster.raft.configuration import Configuration
from strongroom_cluster.raft.context import Place
from strongroom_cluster.raft.disk.space import HANDOVER_PAUSE_SECONDS, RETRY_SECONDS, Part, Room
from strongroom_cluster.raft.events import Event
from strongroom_cluster.raft.replication.progress import Progress
from strongroom_cluster.raft.syncobj import Library


class Disks:
    """Records when disks fill up or recover. See `space` for the rules."""

    def __init__(self, place: Place, raft: Library, configuration: Configuration) -> None:
        self._place = place
        self._raft = raft
        self._configuration = configuration
        self._leave_at = 0.0  # earliest time to transfer leadership for lack of space

    def note(self, part: Part, *, is_full: bool) -> None:
        """Record whether a write to the journal or the store failed for lack of space."""
        if self._place.space.note(part, now(), is_full=is_full):
            if is_full:
                self._place.events.log(Event.DISK_FULL, part=part.value, applied_index=self._raft.applied_index)
                self._leave_at = now()
            else:
                self._place.events.log(Event.DISK_SPACE, part=part.value)
            self._configuration.review_space()

    def note_free(self, free_bytes: int) -> bool:
        """Record the free space on this node and return whether its disk status changed."""
        space = self._place.space
        if not space.note_free(free_bytes):
            return False
        if not space.is_low:
            self._place.events.log(Event.DISK_SPACE, free_bytes=free_bytes)
        else:
            self._place.events.log(Event.DISK_LOW, free_bytes=free_bytes, needed_bytes=space.needed_bytes)
            self._delay_transfer()
        self._configuration.review_space()
        return True

    def note_peer(self, peer: str, progress: Progress, room: Room) -> None:
        """Record a follower's disk status. Entries that it dropped while its disk was full are resent."""
        was_full, progress.room = progress.is_full, room
        if progress.is_full:
            progress.end_snapshot()
        elif was_full:
            progress.restart(progress.acked + 1 if progress.acked else progress.next_index)
        if room is Room.PLENTY:
            self._delay_transfer()  # space may be back everywhere, and this node has not noticed yet
        self._place.events.log(Event.PEER_ROOM, peer=peer, room=room.name.lower())
        self._configuration.review_space()

    def should_leave(self, moment: float) -> bool:
        """Return whether to transfer leadership to voters that have space and form a quorum without this node.

        After returning True, return False for `HANDOVER_PAUSE_SECONDS`.
        """
        is_due = self._place.space.room and self._configuration.outlook.can_do_without and moment >= self._leave_at
        if is_due:
            self._leave_at = moment + HANDOVER_PAUSE_SECONDS
        return bool(is_due)

    def _delay_transfer(self) -> None:
        """Delay a leadership transfer until all peers have had time to report their disk status."""
        self._leave_at = max(self._leave_at, now() + 2 * RETRY_SECONDS)
