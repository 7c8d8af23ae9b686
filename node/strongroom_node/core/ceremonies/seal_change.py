"""`sys/seal-change`: rewraps the keys of an unsealed cluster under the staged seal, without calling the old one.

The staged seal is the one that a configuration reload has read, and that is not in use yet. If there is none, the seals
in use are the target, provided that they differ from the stored ones. The root key is taken
from memory, and a threshold of recovery (or unseal) keys authorizes the change.
See docs/design/seals.md#online-seal-change.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import structlog

from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.seal_peers import (
    ADOPT_SEAL_REQUEST,
    CHECK_SEAL_REQUEST,
    Peer,
    send_to_peers,
    wrap_probe,
)
from strongroom_node.core.ceremonies.staged_seal import StagedSeal
from strongroom_node.core.ceremonies.stored_keys import NO_KEY_SHARES
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.seals.seal_set import list_members
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.seal.errors import SealError
from strongroom_storage.seal.progress import ShareCollector
from strongroom_storage.seal.protocol import Seal
from strongroom_storage.seal.shares import check_share_length, combine_shares

_NOTHING_STAGED_MESSAGE: Final = (
    "no new seal is staged on the active node: put its stanza into the configuration file of every node and reload"
    " them (SIGHUP)"
)
_NOT_STARTED_MESSAGE: Final = (
    "no seal change is in progress; it may have been canceled by a configuration reload or a failover"
)
_SKIPPED_NODES_WARNING: Final = (
    "These nodes were skipped: {nodes}. Give them the new seal's configuration. A Raft node that is stopped or sealed"
    " cannot receive the new keys: empty its storage directory and let it join again."
)
_UNCONFIRMED_NODES_WARNING: Final = (
    "The seal is changed, but these nodes have not confirmed it; do not restart them until their log says"
    ' "staged seal adopted": {failures}'
)

log = structlog.get_logger("core")


@dataclass(slots=True)
class _Attempt:
    """A seal change in progress. `seal` is the target seal, which is fixed when the attempt starts."""

    seal: Seal
    skip_nodes: frozenset[str]
    skip_seals: frozenset[str]
    nonce: str = field(default_factory=random_uuid)
    shares: ShareCollector = field(default_factory=ShareCollector)


class SealChange:
    """Runs at most one attempt at a time, on the active node. `peers` returns the other nodes by their ids.

    `differs_from_stored_seals` returns whether the seals in use are not exactly those that wrap the root key.
    """

    def __init__(
        self,
        key_store: RootKeyStore,
        staged: StagedSeal,
        peers: Callable[[], Mapping[str, Peer]],
        differs_from_stored_seals: Callable[[], bool],
    ) -> None:
        self._differs_from_stored_seals = differs_from_stored_seals
        self._key_store = key_store
        self._staged = staged
        self._peers = peers
        self._attempt: _Attempt | None = None

    def reset(self) -> None:
        """Drop the attempt and wipe its shares."""
        if self._attempt is not None:
            self._attempt.shares.wipe()
            self._attempt = None

    def reset_unless_target(self, seal: Seal) -> None:
        """Drop an attempt at another seal. A node adopts fewer seals on its own, perhaps while their change runs."""
        if self._attempt is not None and self._attempt.seal is not seal:
            self.reset()

    def get_status(self) -> dict[str, Any]:
        """Return the current and the staged seal, and the progress of the attempt."""
        attempt = self._attempt
        staged_seal = self._find_target() if attempt is None else attempt.seal
        return {
            "started": attempt is not None,
            "nonce": "" if attempt is None else attempt.nonce,
            "progress": 0 if attempt is None else len(attempt.shares),
            "required": self._key_store.read_share_config().threshold,
            "complete": False,
            "seal_type": self._key_store.stored.seal_type,
            "new_seal_type": "" if staged_seal is None else staged_seal.kind,
            "new_seal": repr(staged_seal).strip("<>") if staged_seal is not None and staged_seal.stores_keys else "",
            "skip_nodes": [] if attempt is None else sorted(attempt.skip_nodes),
            **self._describe_seal_list(staged_seal, frozenset() if attempt is None else attempt.skip_seals),
        }

    def _find_target(self) -> Seal | None:
        return self._staged.seal or (self._key_store.seal if self._differs_from_stored_seals() else None)

    def _describe_seal_list(self, seal: Seal | None, skip_seals: frozenset[str]) -> dict[str, list[str]]:
        """Return the status fields that show key holders which of several seals the change keeps and removes."""
        stored = self._key_store.stored
        if seal is None or not stored.is_multiseal:
            return {}
        kept_names = skip_seals | {member.name for member in list_members(seal)}
        removed_names = [copy.name for copy in stored.list_copies() if copy.name not in kept_names]
        return {"skip_seals": sorted(skip_seals), "removed_seals": removed_names}

    async def start(self, skip_nodes: Sequence[str] = (), skip_seals: Sequence[str] = ()) -> dict[str, Any]:
        """Check the staged seal on every node, start an attempt, and return its status.

        The seals in `skip_seals` are not called, and keep their copies. Raises BadRequest or Unavailable.
        """
        return await self._key_store.run_exclusive(lambda: self._start(frozenset(skip_nodes), frozenset(skip_seals)))

    async def cancel(self) -> None:
        """Cancel the attempt, if there is one."""

        async def step() -> None:
            self.reset()

        await self._key_store.run_exclusive(step)

    async def submit_share(self, share: bytes, nonce: str) -> tuple[dict[str, Any], list[str]]:
        """Submit one share, and return the status with warnings. The last share changes the seal.

        Raises BadRequest or Unavailable; if that happens at the last share, all shares must be submitted again.
        """
        return await self._key_store.run_exclusive(lambda: self._submit_share(share, nonce))

    async def _start(self, skip_nodes: frozenset[str], skip_seals: frozenset[str]) -> dict[str, Any]:
        seal = self._find_target()
        if self._attempt is not None:
            raise BadRequest("a seal change is already in progress")
        if seal is None:
            raise BadRequest(_NOTHING_STAGED_MESSAGE)
        if self._key_store.read_share_config() == NO_KEY_SHARES:
            raise BadRequest(
                "the cluster was initialized without recovery keys, which are required to authorize a seal change"
            )
        if unknown_nodes := skip_nodes - self._peers().keys():
            raise BadRequest(f"skip_nodes: {min(unknown_nodes)!r} is not the id of a standby node")
        attempt = _Attempt(seal, skip_nodes, skip_seals)
        await self._verify_seal_on_nodes(attempt)
        self._require_staged(attempt)
        self._attempt = attempt
        log.info("seal change started", before=self._key_store.seal.kind, after=seal.kind, seal=repr(seal))
        return self.get_status()

    async def _submit_share(self, share: bytes, nonce: str) -> tuple[dict[str, Any], list[str]]:
        attempt = self._attempt
        if attempt is None:
            raise BadRequest(_NOT_STARTED_MESSAGE)
        if nonce != attempt.nonce:
            raise BadRequest("incorrect nonce supplied for this seal change")
        threshold = self._key_store.read_share_config().threshold
        with translate_errors("invalid key: "):
            check_share_length(share, threshold)
        if attempt.shares.has(share):
            raise BadRequest("given key has already been provided during this seal change")
        attempt.shares.add(share)
        status = self.get_status()
        shares = attempt.shares.take(threshold)
        if shares is None:
            return status, []
        with translate_errors("invalid key: "):
            combined_key = combine_shares(shares, threshold)
        await self._commit_change(attempt, combined_key)
        status |= {"complete": True, "seal_type": self._key_store.stored.seal_type}
        return status, await self._wait_for_nodes_to_apply(attempt)

    async def _commit_change(self, attempt: _Attempt, combined_key: bytes) -> None:
        """Verify the key, and replace all seal records in one commit. All checks run before that commit."""
        key_store, barrier = self._key_store, self._key_store.barrier
        old_records = key_store.stored.export()
        with translate_errors("key verification failed, submit all keys again: "):
            root_key = barrier.keys.root_key()
            await key_store.authenticate_with_verifier(combined_key)
        try:
            records = await key_store.build_seal_records(attempt.seal, root_key, combined_key, attempt.skip_seals)
        except SealError as error:
            raise _translate_seal_error(error) from error
        await self._verify_seal_on_nodes(attempt)
        self._require_staged(attempt)
        with translate_errors():
            # A snapshot restore, or a rekey under another leader, may have replaced the keys during the KMS calls.
            if key_store.stored.export() != old_records or not barrier.keys.is_root_key(root_key):
                raise Unavailable("the stored keys were replaced concurrently, so the seal was not changed")
            await barrier.put_plain(records)
        log.info("seal changed", before=key_store.seal.kind, after=attempt.seal.kind, seal=repr(attempt.seal))
        self.reset()
        await self._staged.adopt(attempt.seal)

    async def _verify_seal_on_nodes(self, attempt: _Attempt) -> None:
        """Check that the new seal wraps and unwraps a test value here, and that all non-skipped nodes can unwrap it."""
        with translate_errors():
            kept_copies = self._key_store.select_skipped_copies(attempt.skip_seals)
            members = self._key_store.select_wrapping_seals(attempt.seal, kept_copies)
        try:
            seal_type, probe = await wrap_probe(members, kept_copies)
        except SealError as error:
            raise _translate_seal_error(error) from error
        if failures := await send_to_peers(self._select_peers(attempt), CHECK_SEAL_REQUEST, seal_type, probe):
            raise BadRequest(
                f"these nodes could not restart under the new seal, so nothing was changed: {'; '.join(failures)}."
                " Fix them, or start the change with their ids in skip_nodes"
            )

    async def _wait_for_nodes_to_apply(self, attempt: _Attempt) -> list[str]:
        """Wait until the other nodes have applied the change, and return warnings about those that have not."""
        warnings = []
        if failures := await send_to_peers(self._select_peers(attempt), ADOPT_SEAL_REQUEST, attempt.seal.kind):
            warnings.append(_UNCONFIRMED_NODES_WARNING.format(failures="; ".join(failures)))
        if attempt.skip_nodes:
            warnings.append(_SKIPPED_NODES_WARNING.format(nodes=", ".join(sorted(attempt.skip_nodes))))
        return warnings

    def _select_peers(self, attempt: _Attempt) -> dict[str, Peer]:
        return {node_id: peer for node_id, peer in self._peers().items() if node_id not in attempt.skip_nodes}

    def _require_staged(self, attempt: _Attempt) -> None:
        if (self._staged.seal or self._key_store.seal) is not attempt.seal:
            raise BadRequest("the configuration was reloaded during the seal change: start the seal change again")


def _translate_seal_error(error: SealError) -> Unavailable:
    return Unavailable(f"the new seal cannot wrap and unwrap a key, so nothing was changed: {error}")
