"""The primary site's side of log shipping: send a secondary new log entries, or a snapshot (a *full copy*).

The primary does not persist how far a secondary has replicated, because each pull request carries that position.
"""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

import structlog

from strongroom_cluster.command import encode_write
from strongroom_cluster.errors import LogTruncated
from strongroom_cluster.history import CommittedEntry
from strongroom_cluster.shipping.local_keys import is_replicated_key, merge_replicated_operations
from strongroom_cluster.snapshots.stream import ReadView, stream_snapshot
from strongroom_node.sdk.errors import BadRequest, Sealed
from strongroom_node.sites.context import SiteContext, hash_keyring
from strongroom_node.sites.messages import CopyPart, CopyRequest, Pull, PullResponse
from strongroom_node.sites.state import Link, Phase
from strongroom_storage.errors import StoreCorrupt

_log = structlog.get_logger("replication")

PULL_BYTES_MAX: Final = 1 << 20
"""Size limit of the commands in one pull response.

Applying this much blocks the secondary's event loop for as long as two group commits of maximum size.
"""

COPY_PART_BYTES: Final = 1 << 20

NOT_PRIMARY: Final = 'the other site is not the primary; link this site to the primary with "replication link"'
"""The rejection of a pull by a site that is a secondary itself. The other site matches the text, so keep it."""

LONG_POLL_TIMEOUT_SECONDS: Final = 0.5
"""How long a pull waits for a write. An idle secondary's lag stays below twice this time."""

COPY_IDLE_TIMEOUT_SECONDS: Final = 60.0
"""An abandoned copy is closed after this time, because its read view keeps the store from reusing pages."""


@dataclass(slots=True)
class _Copy:
    """A full copy in progress. `last_part` describes the snapshot, and has no data."""

    id: bytes
    view: ReadView
    chunks: Iterator[bytes]
    last_part: CopyPart
    offset: int = 0
    expiry: asyncio.TimerHandle | None = field(default=None)


class LogSender:
    """Sends shared records (those that every site has) to secondaries.

    A demoted primary continues to send them until it starts to replicate from another site.
    """

    def __init__(self, context: SiteContext) -> None:
        self._context = context
        self._copies: dict[str, _Copy] = {}

    async def ship_commands(self, link: Link, pull: Pull) -> PullResponse:
        """Return the commands after the pull's position, without site-local records. Raises BadRequest."""
        context = self._context
        history = self._context.history
        position = pull.position
        phase = await self._confirm_may_serve(link)
        last_index = history.last_entry.log_index
        now = context.now()
        if position.site != context.site_id:
            return PullResponse("truncated", phase=phase)
        context.get_link_status(link.id).index = position.index
        try:
            if position.index > last_index or not await context.has_position(position):
                return PullResponse("diverged", phase=phase)
            if pull.may_wait:
                await history.wait_for_entry(position.index, LONG_POLL_TIMEOUT_SECONDS)
            entries = await history.read_after(position.index, PULL_BYTES_MAX)
        except LogTruncated:
            return PullResponse("truncated", phase=phase)
        self._require_may_serve(link)
        keyring = context.get_keyring()
        context.barrier.keys.ciphers_by_term[keyring.active.term].encryptions += max(pull.encryption_count, 0)
        new_position = position.advance(entries)
        return PullResponse(
            "commands",
            tuple(_strip_local_records(entries)),
            new_position,
            new_position.index >= last_index,
            phase,
            now,
            b"" if hash_keyring(keyring) == pull.keyring_hash else keyring.encode(),
        )

    async def read_snapshot_part(self, link: Link, request: CopyRequest) -> CopyPart:
        """Return the next part of a snapshot of the shared records. Raises BadRequest if the copy must restart."""
        if not request.offset:
            await self._confirm_may_serve(link)
            self._close_copy(link.id)
            self._copies[link.id] = self._start_copy(request.id)
            _log.info("full copy started", id=link.id)
        self._require_may_serve(link)
        copy = self._copies.get(link.id)
        if copy is None or (copy.id, copy.offset) != (request.id, request.offset):
            raise BadRequest("the full copy was interrupted")
        if copy.expiry is not None:
            copy.expiry.cancel()
        copy.expiry = asyncio.get_running_loop().call_later(COPY_IDLE_TIMEOUT_SECONDS, self._close_copy, link.id)
        copy.offset = -1  # no other request may read meanwhile
        try:
            data, is_last = await asyncio.to_thread(_read_part, copy.chunks)
        except StoreCorrupt as error:
            raise BadRequest("the full copy was interrupted") from error
        copy.offset = request.offset + len(data)
        if not is_last:
            return CopyPart(data)
        if self._copies.get(link.id) is copy:
            self._close_copy(link.id)
        last_part = copy.last_part
        return CopyPart(data, last_part.position, last_part.time, last_part.keyring, last_part.timelines)

    def close(self) -> None:
        """Abort all copies."""
        for link_id in list(self._copies):
            self._close_copy(link_id)

    async def _confirm_may_serve(self, link: Link) -> Phase:
        """Wait until this node has applied every acknowledged write, check the link, and return the phase."""
        await self._context.require_active()
        return self._require_may_serve(link)

    def _require_may_serve(self, link: Link) -> Phase:
        """Return the phase. Raises unless this site is a running or demoted primary and the link is not revoked."""
        if self._context.store.are_links_cleared_by_seal:
            raise Sealed
        state = self._context.store.state
        current = state.links.get(link.id)
        # A revoked secondary must not receive the new barrier key, which was generated when it was revoked.
        if current is None or current.peer_keys != link.peer_keys:
            raise BadRequest("this secondary was revoked")
        if state.phase not in {Phase.RUNNING, Phase.DEMOTED}:
            raise BadRequest(NOT_PRIMARY)
        return state.phase

    def _start_copy(self, copy_id: bytes) -> _Copy:
        context = self._context
        if blocker := context.node_store.barrier.unreadable.find_copy_blocker():
            raise BadRequest(blocker)
        position = context.build_end_position()
        keyring = context.get_keyring().encode()
        last_part = CopyPart(b"", position, context.now(), keyring, context.store.state.timelines)
        view, index, term = context.node_store.open_read_view()
        records = (record for record in view.items() if is_replicated_key(record[0]))
        return _Copy(copy_id, view, stream_snapshot(records, index, term), last_part)

    def _close_copy(self, link_id: str) -> None:
        copy = self._copies.pop(link_id, None)
        if copy is not None:
            copy.view.close()
            if copy.expiry is not None:
                copy.expiry.cancel()


def _strip_local_records(entries: list[CommittedEntry]) -> Iterator[bytes]:
    """Yield the commands without site-local records. Those are under `core/`, so most commands need no decoding."""
    for entry in entries:
        if entry.command and b"core/" in entry.command:
            yield encode_write(merge_replicated_operations([entry.command]))
        elif entry.command:
            yield entry.command


def _read_part(chunks: Iterator[bytes]) -> tuple[bytes, bool]:
    part = bytearray()
    for chunk in chunks:
        part += chunk
        if len(part) >= COPY_PART_BYTES:
            return bytes(part), False
    return bytes(part), True
