"""Find the tokens and leases that mention an entity: by the entity index, or by a scan in a namespace without it."""

from collections.abc import AsyncIterator, Callable, Collection
from contextlib import suppress

from strongroom_node.expiration.key_scan import FOREGROUND_DELAY_FACTOR, iter_key_pages
from strongroom_node.lease_index import entity_index
from strongroom_node.lease_index.entity_index import BUILDING, COMPLETE, STATE_KEY, EntityIndex
from strongroom_node.lease_index.keys import LEASE_ID_PREFIX, LEASE_PREFIX
from strongroom_node.lease_index.lease import DECODE_ERRORS, decode_lease
from strongroom_node.tokens.keys import TOKEN_ID_PREFIX
from strongroom_node.tokens.record import decode_entry
from strongroom_storage.scope import Scope


def has_index(scope: Scope) -> bool:
    """Return whether a namespace's entity index is complete."""
    return scope.view(LEASE_PREFIX).get(STATE_KEY) == COMPLETE


async def build_index(scope: Scope) -> None:
    """Index a namespace's existing tokens and leases. It may be interrupted and repeated."""
    view = scope.view(LEASE_PREFIX)
    if has_index(scope):
        return
    with view.transaction() as tx:
        tx.put(STATE_KEY, BUILDING)
    await tx.commit()  # every earlier write is applied now, and every later one writes its own entries
    index = EntityIndex(view)
    for records, decode in ((scope.view(TOKEN_ID_PREFIX), decode_entry), (scope.view(LEASE_ID_PREFIX), decode_lease)):
        async for keys in iter_key_pages(records, "", FOREGROUND_DELAY_FACTOR):
            with records.transaction() as tx:
                for key in keys:
                    with suppress(*DECODE_ERRORS):  # the record is corrupt, or was just deleted
                        index.put(tx, decode(tx.get(key) or b""))
            await tx.commit()
    with view.transaction() as tx:
        if tx.get(STATE_KEY) is not None:  # otherwise a restore has replaced the state
            tx.put(STATE_KEY, COMPLETE)
    await tx.commit()


async def iter_records[T](
    scope: Scope, kind: str, entity_ids: Collection[str], decode: Callable[[bytes], T]
) -> AsyncIterator[T]:
    """Yield the `token` or `lease` records that mention an ID. A corrupt record must not stop an offboarding."""
    view = scope.view(f"{kind}/id/")
    needles = [entity_id.encode() for entity_id in entity_ids]
    is_indexed = has_index(scope)
    pages = _iter_indexed(scope, kind, entity_ids) if is_indexed else iter_key_pages(view, "", FOREGROUND_DELAY_FACTOR)
    async for keys in pages:
        for key in keys:
            with suppress(*DECODE_ERRORS):
                packed = view.get(key) or b""
                if any(needle in packed for needle in needles):
                    yield decode(packed)


async def _iter_indexed(scope: Scope, kind: str, entity_ids: Collection[str]) -> AsyncIterator[list[str]]:
    seen_keys: set[str] = set()  # a token may have one of the IDs as its entity, and another as its creator
    for entity_id in entity_ids:
        entries = scope.view(LEASE_PREFIX).sub_view(entity_index.build_prefix(entity_id, kind))
        async for names in iter_key_pages(entries, "", FOREGROUND_DELAY_FACTOR):
            keys = set()
            for name in names:
                with suppress(*DECODE_ERRORS):
                    keys.add(name if kind == "token" else (entries.get(name) or b"").decode())
            yield sorted(keys - seen_keys - {""})
            seen_keys |= keys
