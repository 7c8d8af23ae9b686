"""A site's role and its links to other sites, as stored in one local record, and its position in the primary's log."""

from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from typing import Final

import msgspec
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_cluster.shipping.local_keys import LOCAL_PREFIXES, SITE_PREFIX, SITE_STATE_KEY
from strongroom_cluster.shipping.timelines import Position, Timeline
from strongroom_node.sdk.errors import Unavailable
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.barrier.plain import build_plain_operations
from strongroom_storage.errors import RootKeyInvalid
from strongroom_storage.log import Operation
from strongroom_storage.write_future import WriteFuture

KEEP_LOG_BYTES_DEFAULT: Final = 1 << 30
MAX_STALENESS_SECONDS_DEFAULT: Final = 10.0

PROGRESS_KEY: Final = SITE_PREFIX + b"progress"


class Phase(StrEnum):
    """What a site is doing: the `state` of its status. The members after `RUNNING` are phases of a secondary."""

    DISABLED = "disabled"
    RUNNING = "running"
    COPYING = "copying"
    STREAMING = "stream-wals"
    DIVERGED = "diverged"
    DEMOTED = "idle"
    FENCED = "fenced"
    """A former primary that has learned of another site's promotion, and may have writes that the new primary lacks."""


class Link(msgspec.Struct, frozen=True, kw_only=True):
    """The connection to one other site. Until that site has used its activation token, `peer_keys` is empty."""

    id: str
    id_at_peer: str = msgspec.field(name="own_id")
    """The ID by which the other site identifies this site."""
    private_keys: bytes
    public_keys: bytes
    peer_keys: bytes = b""
    peer_site: str = ""
    peer_format: int = 0
    peer_addresses: tuple[str, ...] = ()
    """The `api_addr` of the other site's nodes, as it last reported them."""
    address: str = ""
    """The other site's address as configured by the operator. It overrides `peer_addresses`."""
    ca_certificates: str = ""
    secret_hash: bytes = b""
    """The SHA-256 hash of the secret in the activation token. It is empty once the token has been used."""
    secret_expire_time: float = 0.0

    @property
    def addresses(self) -> tuple[str, ...]:
        """Return the addresses at which to reach the other site."""
        return (self.address,) if self.address else self.peer_addresses

    def __repr__(self) -> str:
        """Omit the keys."""
        return f"<Link {self.id}>"


class SiteState(msgspec.Struct, frozen=True, kw_only=True):
    """The replication state of one site."""

    phase: Phase = Phase.DISABLED
    cluster_id: str = ""
    """The ID that all sites share."""
    timelines: tuple[Timeline, ...] = ()
    """The history of this site's replicated data, oldest first. Each timeline is a period with one primary."""
    superseded_by: int = 0
    """The number of the timeline whose primary replaced this site as primary, and so fenced it."""
    links: dict[str, Link] = {}
    upstream: str = ""
    """The ID of the link to the primary."""
    keep_log_bytes: int = KEEP_LOG_BYTES_DEFAULT
    serves_reads: bool = False
    max_staleness_seconds: float = MAX_STALENESS_SECONDS_DEFAULT
    full_copy_count: int = msgspec.field(name="copies", default=0)
    """The number of full copies that this site has installed."""
    needs_loss_report: bool = msgspec.field(default=False, name="needs_report")
    """Whether this site has yet to build its loss report: the list of its writes that the new primary lacks."""
    last_surviving_position: Position | None = msgspec.field(name="surviving", default=None)
    """The last position of this site's log that the new primary's history includes, if it is known."""
    needs_snapshot: bool = False
    """Whether this site must save a snapshot before a full copy, because it has records that the primary lacks."""
    needs_resend: bool = False
    """Whether secret sync must send everything again, because its destinations may hold values of lost writes."""
    offered_loss_report_id: str = msgspec.field(name="own_report", default="")
    """The ID of the loss report that this site offers to the primary."""
    merged_loss_report_id: str = msgspec.field(default="", name="merged_report")
    """The ID of the last loss report that this site has received."""
    operation_token_hash: bytes = b""
    operation_token_expire_time: float = 0.0

    @property
    def is_enabled(self) -> bool:
        """Return whether the site takes part in replication."""
        return self.phase is not Phase.DISABLED

    @property
    def is_secondary(self) -> bool:
        """Return whether this site is a secondary, which includes a demoted or fenced primary."""
        return self.phase not in {Phase.DISABLED, Phase.RUNNING}

    @property
    def mode(self) -> str:
        """Return the role in Vault's terms."""
        return "secondary" if self.is_secondary else "primary" if self.is_enabled else "disabled"

    @property
    def active_links(self) -> list[Link]:
        """Return the links whose activation is complete."""
        return [link for link in self.links.values() if link.peer_keys]

    def with_link(self, link: Link) -> SiteState:
        """Return a copy with a new or changed link."""
        return replace(self, links={**self.links, link.id: link})


class ReplicationProgress(msgspec.Struct, frozen=True, array_like=True):
    """How far a secondary has applied the primary's log. It has every write up to `time`, by the primary's clock."""

    position: Position = Position()
    time: float = 0.0


_DISABLED: Final = SiteState()
_decode_state: Final = msgpack.Decoder(SiteState).decode
_decode_progress: Final = msgpack.Decoder(ReplicationProgress).decode


class SiteStore:
    """Reads and writes the site's state and progress, and updates the barrier's write fence when the role changes.

    Call `refresh` after each applied entry. Requests then read `state` without touching the store.
    """

    def __init__(self, barrier: Barrier, *, is_restoring: Callable[[], bool] = lambda: False) -> None:
        """Start disabled. `is_restoring` returns whether a running snapshot restore would overwrite a state change."""
        self.barrier = barrier
        self._is_restoring = is_restoring
        self.state = _DISABLED
        """The applied state, as of the last `refresh` while unsealed."""
        self.on_changed: list[Callable[[SiteState], None]] = []
        """Called with the previous state."""
        self.are_links_cleared_by_seal = False
        """Whether `state.links` was cleared because the node was sealed."""
        self._generation = -1
        self._demotions_in_flight = 0
        self._is_frozen = False
        barrier.keys.on_root_key_received.append(self.refresh)

    def refresh(self, _index: int = 0) -> None:
        """Pick up an applied change of the state."""
        barrier = self.barrier
        generation = barrier.generation("config")
        if generation == self._generation or barrier.is_sealed or barrier.keys.is_root_key_stale:
            return
        try:
            barrier.keys.refresh()
        except RootKeyInvalid:
            return  # the node serves nothing until it has the new root key
        stored = barrier.read(SITE_STATE_KEY)
        previous = self.state
        self.state = _DISABLED if stored is None else _decode_state(stored)
        self._generation = generation
        self._update_fence()
        if self.state != previous:
            for listener in self.on_changed:
                listener(previous)

    def reload(self) -> None:
        """Read the state again after an unseal, or after the store was replaced."""
        self._generation = -1
        self._is_frozen = False
        self.are_links_cleared_by_seal = False
        self.refresh()

    def unload(self) -> None:
        """Drop the link keys, because the node is being sealed. The role stays in force until `reload`."""
        self.state = replace(self.state, links={})
        self.are_links_cleared_by_seal = True

    def read_latest(self) -> SiteState:
        """Return the state including writes in flight. Do not await between this call and `write`."""
        stored = self._read_latest(SITE_STATE_KEY)
        return _DISABLED if stored is None else _decode_state(stored)

    def read_progress(self) -> ReplicationProgress:
        """Return the applied progress."""
        return self.barrier.root_view.get_cached(PROGRESS_KEY.decode(), _decode_progress) or ReplicationProgress()

    def read_latest_progress(self) -> ReplicationProgress:
        """Return the progress including writes in flight."""
        stored = self._read_latest(PROGRESS_KEY)
        return ReplicationProgress() if stored is None else _decode_progress(stored)

    @property
    def is_applying_remote_writes(self) -> bool:
        """Return whether records from the primary are in flight."""
        return PROGRESS_KEY in self.barrier.in_flight.values

    def write(
        self,
        state: SiteState,
        records: Mapping[bytes, bytes | None] | None = None,
        plain_records: Mapping[str, bytes] | None = None,
    ) -> WriteFuture:
        """Queue a write of the new state with `records` and unencrypted `plain_records`, all local to this site.

        A site that becomes a secondary rejects writes to replicated records at once, before this write commits.
        """
        self.barrier.require_writable()
        if self._is_restoring():
            raise Unavailable("a snapshot is being restored; nothing was changed, retry afterwards")
        encoded = None if state == _DISABLED else msgpack.encode(state)
        plain_operations = build_plain_operations(plain_records or {})
        committed = self.barrier.submit({SITE_STATE_KEY: encoded, **(records or {})}, replicated=plain_operations)
        if state.is_secondary:
            self._demotions_in_flight += 1
            self._update_fence()
            committed.add_done_callback(self._on_demotion_done)
        return committed

    def apply_replicated_operations(
        self, operations: Sequence[Operation], progress: ReplicationProgress
    ) -> WriteFuture:
        """Queue the primary's operations in one transaction with the progress, so that each is applied once."""
        self.barrier.require_writable()
        return self.barrier.submit({PROGRESS_KEY: msgpack.encode(progress)}, replicated=operations)

    def set_frozen(self, *, is_frozen: bool) -> None:
        """Block or unblock all writes, even those to site-local records, because a full copy would discard them."""
        self._is_frozen = is_frozen
        self._update_fence()

    def _read_latest(self, key: bytes) -> bytes | None:
        in_flight = self.barrier.in_flight.values
        return in_flight[key] if key in in_flight else self.barrier.read(key)

    def _on_demotion_done(self) -> None:
        self._demotions_in_flight -= 1
        self._update_fence()

    def _update_fence(self) -> None:
        is_fenced = self.state.is_secondary or self._demotions_in_flight > 0
        self.barrier.fence.prefixes = () if self._is_frozen else LOCAL_PREFIXES if is_fenced else None
