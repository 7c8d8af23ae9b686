"""Anchors: checkpoints of each audit hash chain in replicated storage. The latest anchor of each day is retained.

An anchor stores one link of a chain: the sequence number and hash of a record.
Every few seconds, each node sends the latest links of its chains to the active node. An attacker with write access to a
node's disk or a device's log therefore cannot alter older records undetected.
"""

import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

import msgspec
import structlog

from strongroom_node.audit.table import DEVICES_MAX
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.transaction import Transaction

_log = structlog.get_logger("audit")

DAILY_ANCHORS_MAX: Final = 400
"""How many daily anchors a chain retains.

An archived audit log that is older than the oldest anchor can be verified only together with the later log files.
"""

_CHAIN_ID_PATTERN: Final = re.compile(r"[0-9a-f]{16}")
_HASH_PATTERN: Final = re.compile(r"[0-9a-f]{64}")


class ReportedLink(NamedTuple):
    """The latest link of a chain, as reported by its node. `device` is the device's path."""

    chain: str
    device: str
    number: int
    hash: str


class Anchor(msgspec.Struct, frozen=True):
    """A stored link. `time` is Unix seconds."""

    node: str
    device: str
    number: int
    hash: str
    time: float


class AnchorStore:
    """The stored links: one record for each chain and day."""

    def __init__(self, barrier: Barrier, now: Callable[[], float]) -> None:
        self._view = barrier.view("core/audit/chains/")
        self._now = now

    def list_chains(self) -> dict[str, Anchor]:
        """Return the latest anchor of every chain."""
        return {
            chain: anchor
            for chain in (prefix.rstrip("/") for prefix in self._view.list_page())
            for day in self._view.list_page(chain)[-1:]
            if (anchor := self._view.get_cached(f"{chain}/{day}", _decode_anchor)) is not None
        }

    def list_anchors(self, chain: str) -> list[Anchor]:
        """Return the anchors of a chain, oldest first."""
        if not _CHAIN_ID_PATTERN.fullmatch(chain):
            return []
        anchors = (self._view.get_cached(f"{chain}/{day}", _decode_anchor) for day in self._view.list_page(chain))
        return [anchor for anchor in anchors if anchor is not None]

    async def handle_peer_links(self, node: str, payload: bytes) -> None:
        """Decode and store the links that another node sent. Raises BadRequest or StorageError."""
        try:
            links = msgspec.msgpack.decode(payload, type=list[ReportedLink])
        except msgspec.DecodeError as error:
            raise BadRequest("malformed audit chain links") from error
        await self.store_links(node, links)

    async def store_links(self, node: str, links: Sequence[ReportedLink]) -> None:
        """Store a node's latest links. Raises BadRequest if they are malformed, or StorageError."""
        if len(links) > 2 * DEVICES_MAX or not all(map(_is_well_formed, links)):
            raise BadRequest("malformed audit chain links")
        with self._view.transaction() as tx:
            for link in links:
                self._put_anchor(tx, node, link)
        await tx.commit()

    def _put_anchor(self, tx: Transaction, node: str, link: ReportedLink) -> None:
        days = tx.list_page(link.chain)
        latest = tx.get_cached(f"{link.chain}/{days[-1]}", _decode_anchor) if days else None
        if latest is not None and link.number <= latest.number:
            if link.number < latest.number or link.hash != latest.hash:
                _log.error(
                    "audit records are missing on a node",
                    node=node,
                    device=link.device,
                    anchored=latest.number,
                    reported=link.number,
                )
            return
        now = self._now()
        today = datetime.fromtimestamp(now, UTC).strftime("%Y-%m-%d")
        anchor = Anchor(node, link.device, link.number, link.hash, now)
        tx.put(f"{link.chain}/{today}", msgspec.msgpack.encode(anchor))
        for day in sorted({*days, today})[:-DAILY_ANCHORS_MAX]:
            tx.delete(f"{link.chain}/{day}")


def _is_well_formed(link: ReportedLink) -> bool:
    return (
        bool(_CHAIN_ID_PATTERN.fullmatch(link.chain) and _HASH_PATTERN.fullmatch(link.hash))
        and 0 < link.number < 1 << 63
    )


def _decode_anchor(packed: bytes) -> Anchor:
    return msgspec.msgpack.decode(packed, type=Anchor)
