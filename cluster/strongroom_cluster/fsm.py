"""The state machine, which applies commands to a backend. The same log always produces the same bytes."""

from collections.abc import Callable, Iterable, Sequence
from struct import Struct
from typing import Final

from strongroom_cluster.command import decode_write
from strongroom_cluster.traces import REQUEST_TAG_PREFIX, RequestTraces
from strongroom_storage.backend import Backend, Change
from strongroom_storage.entry import APPLIED_KEY, GENERATION_PREFIX, INDEX

# Maps a key prefix to a class of records, such as policies or mounts. Each class has a generation counter, which
# increases when one of its keys changes, so that caches can detect the change. The first matching prefix wins.
GENERATION_CLASSES: Final = {
    b"sys/policy/": b"policy",
    b"core/mounts/": b"mounts",
    b"core/auth/": b"mounts",
    # Groups have their own counter, because a group change invalidates the cached data of many callers. The `identity`
    # counter would do so too often, because each user's first login increments it.
    b"identity/group/id/": b"groups",
    b"identity/group/parent/": b"groups",
    b"identity/": b"identity",
    b"sys/quota/": b"quota",
    b"core/config/": b"config",
    # The keys of the barrier, which another node may have changed (`BarrierKeys.refresh`).
    b"core/keyring": b"keys",
    b"core/seal": b"keys",
    b"core/recovery": b"keys",
    b"core/hsm/": b"keys",
}
CHECK_KEY: Final = b"core/raft/verify/check"
"""The check record. Each node hashes the state that it has after applying a write of this key (`replicas/`)."""

_CLASS_PREFIXES: Final = tuple(GENERATION_CLASSES)
# Most keys belong to no class. One set lookup of their first bytes is ten times faster than trying every prefix.
_SHORT_PREFIX_BYTES: Final = min(map(len, _CLASS_PREFIXES))
_SHORT_PREFIXES: Final = frozenset(
    prefix[:_SHORT_PREFIX_BYTES] for prefix in (*_CLASS_PREFIXES, REQUEST_TAG_PREFIX, CHECK_KEY)
)

_APPLIED_POSITION: Final = Struct(">QQ")


class StateMachine:
    """Applies commands in order. The index and term of the last one are stored atomically with its changes."""

    def __init__(self, backend: Backend, startup_keys: Iterable[bytes] = ()) -> None:
        self.backend = backend
        self._short_prefixes = _SHORT_PREFIXES.union(key[:_SHORT_PREFIX_BYTES] for key in startup_keys)
        self._initials = frozenset(prefix[0] for prefix in self._short_prefixes)
        self.traces = RequestTraces()
        """Tracks the writes of requests that this node forwarded. The active node tags them with the request ID."""
        self.on_entry: Callable[[int, int, bytes | None], None] | None = None
        """Receives the index, term and command of each applied entry. The command is None after a store replacement."""
        self.on_check: Callable[[], None] | None = None
        """Called after a write of `CHECK_KEY`, before the next entry is applied."""
        self.on_advanced: Callable[[], None] | None = None
        """Called after each entry."""
        self.on_changes: Callable[[Sequence[Change]], None] | None = None
        """Receives all that each entry has changed in the backend."""
        self.applied_index: int
        self.applied_term: int
        self.reload()

    def reload(self) -> None:
        """Reread the applied position from the backend. Call this after the entire store was replaced."""
        record = self.backend.get(APPLIED_KEY)
        self.applied_index, self.applied_term = (0, 0) if record is None else _APPLIED_POSITION.unpack(record)
        self.may_have_new_startup_records = True
        """Set by every change that may affect `startup_keys`. The reader of those records clears it."""
        self.traces.discard_all()
        if self.on_entry is not None:
            self.on_entry(self.applied_index, self.applied_term, None)

    def apply(self, index: int, term: int, command: bytes) -> None:
        """Apply the command at `index`, which must follow the last one.

        Raises CommandInvalid without changing anything.
        """
        if index != self.applied_index + 1:
            raise ValueError(f"command {index} does not follow the applied index {self.applied_index}")
        keys_and_payloads = decode_write(command)
        encoded_index = INDEX.pack(index)
        keys = keys_and_payloads[::2]
        changes: list[Change] = []
        candidate_keys: list[bytes] = []
        for key, payload in zip(keys, keys_and_payloads[1::2], strict=True):
            if key is not None:
                changes.append((key, None if payload is None else encoded_index + payload))
                if key[0] in self._initials and key[:_SHORT_PREFIX_BYTES] in self._short_prefixes:
                    candidate_keys.append(key)
        if candidate_keys:
            self.may_have_new_startup_records = True
            for name in sorted(list_generation_classes(candidate_keys)):
                counter = GENERATION_PREFIX + name
                record = self.backend.get(counter)
                count = 0 if record is None else INDEX.unpack(record)[0]
                changes.append((counter, INDEX.pack(count + 1)))
        self.advance(index, term, changes, command)
        if candidate_keys:
            self.traces.record_applied(index, keys)
            if self.on_check is not None and CHECK_KEY in candidate_keys:
                self.on_check()

    def apply_noop(self, index: int, term: int) -> None:
        """Apply the no-op entry at `index` with which a leader starts its term."""
        self.advance(index, term)
        self.traces.on_new_leader(term)

    def advance(self, index: int, term: int, changes: Iterable[Change] = (), command: bytes = b"") -> None:
        """Apply `changes`, if any, and record `index` as applied, in one atomic step."""
        if index != self.applied_index + 1:
            raise ValueError(f"entry {index} does not follow the applied index {self.applied_index}")
        all_changes = [*changes, (APPLIED_KEY, _APPLIED_POSITION.pack(index, term))]
        self.backend.apply(all_changes)
        if not command:
            self.may_have_new_startup_records = True
        if self.on_changes is not None:
            self.on_changes(all_changes)
        self.applied_index, self.applied_term = index, term
        if self.on_entry is not None:
            self.on_entry(index, term, command)
        if self.on_advanced is not None:
            self.on_advanced()


def list_generation_classes(keys: Iterable[bytes]) -> set[bytes]:
    """Return the classes whose generations a write of these keys would change."""
    return {_find_generation_class(key) for key in keys if key.startswith(_CLASS_PREFIXES)}


def _find_generation_class(key: bytes) -> bytes:
    for prefix, name in GENERATION_CLASSES.items():  # a generator would take twice as long
        if key.startswith(prefix):
            return name
    raise KeyError(key)
