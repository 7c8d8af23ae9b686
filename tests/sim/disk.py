"""The persistent state of a simulated node: its log, term and vote, watermark and state machine."""

from collections.abc import Iterator
from typing import Any

import msgpack

from strongroom_cluster.errors import JournalFull
from strongroom_cluster.journal import JournalEntry
from strongroom_cluster.raft.disk.watermark import EMPTY_LOG_END, LogEnd
from strongroom_cluster.record import KIND_COMMAND, KIND_MEMBERS, KIND_RESTORE
from strongroom_storage.errors import StoreFull


class SimMark:
    """The watermark of acknowledged entries. It survives crashes and any loss in the journal."""

    def __init__(self) -> None:
        self.end, self.term = EMPTY_LOG_END, 0

    def load(self) -> tuple[LogEnd, int]:
        return self.end, self.term

    def save_end(self, end: LogEnd, *, should_sync: bool = False) -> None:
        self.end = end

    def save_term(self, term: int) -> None:
        self.term = term

    def close(self) -> None:
        pass


class SimDisk:
    """The journal, term and vote. A crash loses the unsynced entries, except possibly a prefix of them.

    `has_room` is called before each write, and returns False when the disk is full.
    """

    def __init__(self, crash_point: Any, has_room: Any = lambda _what: True) -> None:
        self.crash_point = crash_point
        self.has_room = has_room
        self.first_index = 1
        self.entries: list[tuple[bytes, int, int]] = []  # durable, from first_index on
        self._buffer: list[tuple[bytes, int, int]] = []
        self.ballot: tuple[int, str | None] = (0, None)
        self._confirmed_term = 0
        self.mark = SimMark()
        self.lost: dict[
            int, int
        ] = {}  # term by index of the synced entries that were lost, until the node recovers them
        self.intent = 0  # index of a snapshot whose installation has started
        self.stages: dict[bytes, bytes] = {}  # complete staged states, by ID
        self.restoring = 0  # index of a restore that has written its checkpoint, but possibly not its live store

    @property
    def last_index(self) -> int:
        return self.first_index + len(self.entries) - 1

    def append(self, index: int, term: int, data: bytes) -> None:
        if not self.has_room("journal"):
            self.sync()
            raise JournalFull
        self._buffer.append((data, index, term))

    def truncate_after(self, index: int) -> None:
        assert not self._buffer
        del self.entries[max(0, index - self.first_index + 1) :]

    def reset(self, index: int) -> None:
        self.crash_point("reset")
        self._buffer.clear()
        self.entries.clear()
        self.first_index = index + 1
        self.intent = 0

    def sync(self) -> None:
        for entry in self._buffer:
            assert entry[1] == self.last_index + 1, (entry, self.last_index)
            self.entries.append(entry)
        self._buffer.clear()

    def replay(self, after: int) -> Iterator[JournalEntry]:
        for data, index, term in self.entries[max(0, after + 1 - self.first_index) :]:
            yield JournalEntry(index, term, data)

    def close(self) -> None:
        pass

    def load(self) -> tuple[int, str | None]:
        return self.ballot

    def save(self, term: int, vote: str | None) -> None:
        if not self.has_room("ballot"):
            raise JournalFull
        self.crash_point("before ballot")
        assert term >= self._confirmed_term
        self.ballot = (term, vote)
        self._confirmed_term = term
        self.crash_point("after ballot")

    def save_unconfirmed(self, term: int, vote: str | None) -> None:
        """Store the result of a save that timed out. A later save may replace it with an earlier term."""
        self.ballot = (term, vote)

    def lose(self, steps: list[Any], survive: int) -> None:
        """Simulate a crash while writing `steps`: the first `survive` of them reach the disk, the watermark does not."""
        self._buffer.clear()
        for step in steps[:survive]:
            if isinstance(step, int):
                if self.mark.end.last_index > step and not self.lost:
                    self.mark.end = EMPTY_LOG_END
                self.truncate_after(step)
            else:
                self.entries.append(step)

    def lose_end(self, count: int) -> None:
        """Lose the last `count` entries, although they were synced."""
        at = len(self.entries) - count
        self.lost |= {index: term for _, index, term in self.entries[at:]}
        del self.entries[at:]

    def drop_segments_before(self, index: int) -> None:
        count = min(max(0, index - self.first_index), len(self.entries))
        del self.entries[:count]
        self.first_index += count

    def term_at(self, index: int) -> int | None:
        at = index - self.first_index
        return self.entries[at][2] if 0 <= at < len(self.entries) else None


class SimMachine:
    """A state machine of registers. `checkpoint` survives a power cut; the rest survives only a process crash."""

    def __init__(self, on_apply: Any, chunk_bytes_max: int) -> None:
        self.on_apply = on_apply
        self.applied_index = self.applied_term = 0
        self.registers: dict[str, tuple[int, int]] = {}  # name -> (value, index of the write)
        self.config: bytes | None = None
        self.checkpoint = self.image()
        self.finish_later: Any = None
        self.fails: Any = bool
        self.disk: SimDisk
        self.stages = SimStages(self)
        self.store_generation = 0
        self.chunk_bytes_max = chunk_bytes_max

    def members(self) -> bytes | None:
        return self.config

    def apply(self, index: int, term: int, kind: int, payload: bytes) -> None:
        assert index == self.applied_index + 1, (index, self.applied_index)
        if not self.disk.has_room("store"):
            raise StoreFull
        self.on_apply(index, term, bytes([kind]) + payload)
        if kind == KIND_COMMAND:
            register, value = msgpack.unpackb(payload)
            self.registers[register] = (value, index)
        elif kind == KIND_MEMBERS:
            self.config = payload
        elif kind == KIND_RESTORE:
            self._restore(index, term, payload)
        self.applied_index, self.applied_term = index, term

    def _restore(self, index: int, term: int, stage: bytes) -> None:
        disk = self.disk
        registers = {
            name: (value, index) for name, value in msgpack.unpackb(disk.stages[stage]).items() if name != "large"
        }
        disk.crash_point("before restore")
        self.checkpoint = msgpack.packb((index, term, registers, self.config))
        disk.restoring = index
        disk.crash_point("amid restore")
        self.registers = registers
        self.store_generation += 1
        disk.restoring = 0
        del disk.stages[stage]

    def image(self) -> bytes:
        image: bytes = msgpack.packb((self.applied_index, self.applied_term, self.registers, self.config))
        return image

    def restore(self, image: bytes) -> None:
        self.applied_index, self.applied_term, registers, self.config = msgpack.unpackb(image)
        self.registers = {name: (value, index) for name, (value, index) in registers.items()}

    def open_snapshot(self) -> Reader:
        return Reader(self.applied_index, self.applied_term, self.image(), self.chunk_bytes_max)

    def begin_snapshot(self, index: int, term: int) -> Writer:
        return Writer(self, index, term)


class Reader:
    def __init__(self, index: int, term: int, data: bytes, chunk_bytes_max: int) -> None:
        self.index, self.term, self._data = index, term, data
        self._chunk_bytes_max = chunk_bytes_max

    def read(self, offset: int, size: int) -> tuple[bytes, bool]:
        size = min(size, self._chunk_bytes_max)
        return self._data[offset : offset + size], offset + size >= len(self._data)

    def close(self) -> None:
        pass


class Writer:
    def __init__(self, machine: SimMachine, index: int, term: int) -> None:
        self.index, self.term, self.offset, self.stored_bytes = index, term, 0, 0
        self.failure: StoreFull | None = None
        self._machine = machine
        self._data = b""

    def write(self, data: bytes, stored: Any) -> None:
        if not self._machine.disk.has_room("snapshot"):
            self.failure = StoreFull()
        self._data += data
        self.offset += len(data)
        self._machine.finish_later(lambda: self._mark_stored(len(data), stored))

    def _mark_stored(self, size: int, stored: Any) -> None:
        self.stored_bytes += size
        stored()

    def finish(self, done: Any) -> None:
        self._machine.finish_later(lambda: done(self.failure))

    def install(self) -> None:
        machine = self._machine
        machine.disk.intent = self.index
        machine.checkpoint = self._data
        machine.restore(self._data)
        assert (machine.applied_index, machine.applied_term) == (self.index, self.term)

    def delete_replaced_files(self) -> None:
        pass

    def close(self) -> None:
        pass


class SimStages:
    def __init__(self, machine: SimMachine) -> None:
        self._machine = machine

    def has(self, stage: bytes) -> bool:
        return stage in self._machine.disk.stages

    def receive(self, stage: bytes) -> StagedSnapshotWriter:
        return StagedSnapshotWriter(self._machine, stage)

    def open(self, stage: bytes) -> Reader:
        return Reader(0, 0, self._machine.disk.stages[stage], self._machine.chunk_bytes_max)

    def delete_except(self, stages: set[bytes]) -> None:
        disk = self._machine.disk
        disk.stages = {stage: image for stage, image in disk.stages.items() if stage in stages}


class StagedSnapshotWriter:
    """Writes a staged state. A crash discards an unfinished one, because a partial state is never read."""

    def __init__(self, machine: SimMachine, stage: bytes) -> None:
        self._machine = machine
        self._stage = stage
        self._data = b""

    def write(self, data: bytes, stored: Any) -> None:
        self._data += data
        error = OSError("disk full") if self._machine.fails() else None
        self._machine.finish_later(lambda: stored(error))

    def finish(self, stored: Any) -> None:
        def finished() -> None:
            self._machine.disk.crash_point("before stage")
            self._machine.disk.stages[self._stage] = self._data
            self._machine.disk.crash_point("after stage")
            stored(None)

        self._machine.finish_later(finished)

    def close(self) -> None:
        pass
