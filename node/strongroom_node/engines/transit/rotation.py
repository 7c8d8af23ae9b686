"""Automatic rotation: the index of due keys, and their rotation on the active node."""

import math
from typing import Final

import structlog

from strongroom_node.engines.transit import record
from strongroom_node.engines.transit.engine import (
    KEYS,
    ROTATION_INDEX,
    TransitEngine,
    build_rotation_index_key,
    parse_rotation_index_key,
    put_new_version,
)
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS

PAGE_SIZE: Final = 64
"""Number of index entries read at a time."""

_log = structlog.get_logger("transit")


async def rotate_due_keys(engine: TransitEngine) -> float:
    """Rotate every key that is due. A key that fails to rotate does not block the others.

    Return the time of the next rotation in Unix seconds. That time is in the past if a rotation has failed.
    """
    now = engine.now()
    after = ""
    while entries := [
        entry
        for entry in engine.view.walk(ROTATION_INDEX, after, PAGE_SIZE)
        if parse_rotation_index_key(entry)[0] <= now
    ]:
        for entry in entries:
            await _rotate_key(engine, *parse_rotation_index_key(entry))
        after = entries[-1]
    return min(
        (parse_rotation_index_key(first)[0] / MICROSECONDS for first in engine.view.walk(ROTATION_INDEX, limit=1)),
        default=math.inf,
    )


async def _rotate_key(engine: TransitEngine, due_at: int, name: str) -> None:
    """Rotate one key if its index entry is current, or delete the entry if it is stale."""
    key = engine.get_key(name)
    version_record = None
    try:
        if key is not None and key.compute_next_rotation() == due_at:
            record.rotate_key(key, engine.now())  # a dry run: at the version limit, fail before generating a key
            version_record = await engine.generate_key_material(key.key_type, key.key_size)
        with engine.view.transaction() as tx:
            current_key = KEYS.get(tx, name)
            if current_key is None or current_key.compute_next_rotation() != due_at:
                tx.delete(build_rotation_index_key(due_at, name))
            elif version_record is not None and version_record.type == current_key.type:
                put_new_version(tx, name, current_key, record.rotate_key(current_key, engine.now()), version_record)
        await tx.commit()
    except RequestError as error:
        _log.error("key not rotated", mount=engine.mount.path, key=name, reason="; ".join(error.messages))
        return
    if version_record is not None:
        _log.info("key rotated", mount=engine.mount.path, key=name)
