"""The moves of a KV v2 mount's secrets during the `undo_window`, so that the plan of an undo can name their old paths.

A record at `moves/<time>-<id>` holds some of one request's moves. A move between two mounts is recorded in both.
"""

import math
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from strongroom_node.engines.kv.engine import KVEngine, generate_secret_id
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, seconds_to_micros
from strongroom_storage.transaction import Transaction

MOVES: Final = "moves/"
RECORD_MOVES_MAX: Final = 100
"""One record for each move would add half to the writes of a move's transaction."""
MOVE_OVERHEAD_BYTES: Final = 200
"""Upper bound for the bytes that a move adds to a journal besides its two paths, even if it has its own record."""
_LIST_PAGE_SIZE: Final = 256

RecordedMove = tuple[str, str, int]
"""A secret's old and new path, with their mounts, and its creation time, which tells it from others at those paths."""

_decode_moves = msgspec.msgpack.Decoder(list[RecordedMove]).decode


def record_moves(engine: KVEngine, tx: Transaction, moves: Sequence[RecordedMove]) -> None:
    """Add moves to the journal, unless there is no undo window. `tx` is on the engine's view."""
    if engine.system.undo_window() > 0:
        for start in range(0, len(moves), RECORD_MOVES_MAX):
            batch = moves[start : start + RECORD_MOVES_MAX]
            tx.put(f"{MOVES}{engine.now():016x}-{generate_secret_id()}", msgspec.msgpack.encode(batch))


def iter_moves(engine: KVEngine, time: int) -> Iterator[RecordedMove]:
    """Yield the moves after a time in microseconds, oldest first."""
    after = f"{time + 1:016x}"
    while names := engine.view.walk(MOVES, after, _LIST_PAGE_SIZE):
        for name in names:
            if (packed := engine.view.get(MOVES + name)) is not None:
                yield from _decode_moves(packed)
        after = names[-1]


async def purge_expired(engine: KVEngine) -> float:
    """Delete the records from before the undo window. Return the next expiry in Unix seconds, or infinity."""
    while names := engine.view.walk(MOVES, limit=_LIST_PAGE_SIZE):
        window = seconds_to_micros(engine.system.undo_window())
        expiries = {name: int(name.partition("-")[0], 16) + window for name in names}
        expired_names = [name for name, expiry in expiries.items() if expiry <= engine.now()]
        if not expired_names:
            return expiries[names[0]] / MICROSECONDS
        with engine.view.transaction() as tx:
            for name in expired_names:
                tx.delete(MOVES + name)
        await tx.commit()
    return math.inf
