"""`sys/move`: move or copy a KV v2 secret or folder, with all versions, in one transaction.

A scan that yields to other requests first authorizes and checks every secret. The transaction then rereads each
record, so it includes concurrent writes, and fails if a secret was added or removed.
See docs/design/audit-and-tools.md#moving-secrets.
"""

from collections.abc import Generator, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.engine import METADATA
from strongroom_node.engines.kv.move import MountTransaction, SecretMover, is_copy_of
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.engines.kv.shares import withdraw_path_only_shares
from strongroom_node.engines.kv.store import load_config
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied
from strongroom_node.sdk.fields import AnyValue, Bool, Int, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sync.store import SyncStore, build_secret_id
from strongroom_node.system.kv_tools.audit import SecretAccess, audit_accesses
from strongroom_node.system.kv_tools.location import (
    PATH_CHARACTERS_MAX,
    RATE_LIMITED_SECRETS_MAX,
    KVCaller,
    KVLocation,
    load_caller,
    resolve_location,
)
from strongroom_node.system.kv_tools.move_access import MoveAuthorizer, SecretTraits
from strongroom_node.system.kv_tools.move_readers import list_read_access_changes
from strongroom_node.system.kv_tools.search_cursor import KEY_PURPOSE, ScanPosition, decrypt_cursor, encrypt_cursor
from strongroom_storage.entry import TRANSACTION_BYTES_MAX
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


@dataclass(slots=True)
class MoveSize:
    """The size of a move: the numbers of secrets, of version values to copy, and of bytes to write."""

    secrets: int = 0
    values: int = 0
    bytes: int = 0

    def exceeds(self, limit: MoveSize) -> bool:
        """Return whether any count is above the limit's."""
        return self.secrets > limit.secrets or self.values > limit.values or self.bytes > limit.bytes


UNBATCHED_SIZE_MAX: Final = MoveSize(5000, 5000, TRANSACTION_BYTES_MAX)
"""Size limit of an unbatched move.

A move of this size delays other requests by 0.1 to 0.2 s. The leader must not go 0.3 s without sending a heartbeat.
"""
RATE_LIMITED_SIZE_MAX: Final = MoveSize(RATE_LIMITED_SECRETS_MAX, 2 * RATE_LIMITED_SECRETS_MAX, TRANSACTION_BYTES_MAX)
BATCH_SIZE_MAX: Final = MoveSize(250, 500, 1 << 20)
"""Size limit of one batch, which takes a few milliseconds. A larger secret gets a batch of its own."""


class _CheckedSecret(NamedTuple):
    """A secret whose move is authorized and whose `target_name` is unused."""

    name: str
    target_name: str
    encoded_metadata: bytes
    secret: SecretMetadata


class _Move:
    """One move or copy request: `scan` collects `checked_secrets`, and `write` transfers them in a transaction."""

    def __init__(
        self, caller: KVCaller, source: KVLocation, target: KVLocation, unbatched_limit: MoveSize, sync: SyncStore
    ) -> None:
        request = caller.request
        self.source, self.target = source, target
        self.is_batched: bool = request.get("batched")
        self.limit = BATCH_SIZE_MAX if self.is_batched else unbatched_limit
        self.mover = SecretMover(source.engine, target.engine, is_copy=request.get("copy"))
        self.authorizer = MoveAuthorizer(caller, source, target, is_copy=self.mover.is_copy)
        self.checked_secrets: list[_CheckedSecret] = []
        self.size = MoveSize()
        self.version_count = self.already_copied_count = 0
        self.unsynced_count = 0
        self._sync = sync
        self._counts_unsynced = request.get("dry_run") and not self.mover.is_copy and bool(sync.list_destinations())
        self._has_hidden_secret = False
        self._now = source.engine.now()

    def scan(self, after: str) -> Iterator[None]:
        """Check the secrets, yielding before each one so that other requests can run.

        With a cursor (`after`), only the next batch is checked, because the first request already checked all secrets.

        A secret that the caller may not see makes the first or the last batch fail, regardless of its position and of
        other errors. Otherwise the caller could find its name by binary search on the sort order.
        """
        try:
            is_complete = yield from self._check_secrets(after)
        except BadRequest, PermissionDenied:
            if not after:
                yield from self._require_all_visible()
            raise
        if is_complete and (after or self._has_hidden_secret):
            yield from self._require_all_visible()

    def _check_secrets(self, after: str) -> Generator[None, None, bool]:
        """Check the visible secrets, and return whether the end of the source was reached."""
        limit, size, is_over_limit = self.limit, self.size, False
        source_view, target_view = self.source.engine.view, self.target.engine.view
        for name in self.source.iter_names(after):
            yield
            if not self.authorizer.is_visible(name):
                self._has_hidden_secret = True
                continue
            item = self._check_secret(target_view, name, source_view.get(METADATA + name))
            if item is None:
                continue
            value_count, byte_count = self.mover.estimate_size(
                name, item.target_name, item.secret, len(item.encoded_metadata)
            )
            if byte_count > UNBATCHED_SIZE_MAX.bytes:
                path = self.source.engine.mount.path + name
                raise BadRequest(
                    f"the versions of {path} exceed {UNBATCHED_SIZE_MAX.bytes >> 20} MiB; destroy some of them"
                )
            size.secrets += 1
            size.values += value_count
            size.bytes += byte_count
            self.version_count += len(item.secret.versions)
            if self._counts_unsynced and self._sync.get_secret(
                build_secret_id(self.source.engine.mount.accessor, name)
            ):
                self.unsynced_count += 1
            is_over_limit = is_over_limit or (size.secrets > 1 and size.exceeds(limit))
            if not is_over_limit:
                self.checked_secrets.append(item)
            elif after:
                return False
        return True

    def _require_all_visible(self) -> Iterator[None]:
        """Raise PermissionDenied if any secret is hidden. Scan all names, so that timing does not reveal which."""
        hidden_name = ""
        for name in self.source.iter_names():
            yield
            if not self.authorizer.is_visible(name):
                hidden_name = name
        if hidden_name:
            self.authorizer.require_visible(hidden_name)

    def _check_secret(
        self, target: StorageView | Transaction, name: str, encoded_metadata: bytes | None
    ) -> _CheckedSecret | None:
        """Authorize and check one secret. Return None if it is gone, or if an interrupted run has copied it."""
        if encoded_metadata is None:
            return None
        secret, target_name = record.decode_secret(encoded_metadata), self.target.name + name[len(self.source.name) :]
        traits = SecretTraits(
            secret.current_version > 1, secret.has_deleted_versions(self._now), secret.has_explicit_metadata()
        )
        self.authorizer.authorize_secret(name, target_name, traits)
        self.target.validate_name_length(target_name)
        if self.mover.is_same_mount and self.source.contains(target_name):
            mount = self.source.engine.mount.path
            raise BadRequest(
                f"the target {mount}{target_name} of {mount}{name} is inside the source {self.source.path}"
            )
        existing = target.get(METADATA + target_name)
        if existing is None:
            return _CheckedSecret(name, target_name, encoded_metadata, secret)
        if self.is_batched and self.mover.is_copy and is_copy_of(record.decode_secret(existing), secret):
            self.already_copied_count += 1
            return None
        raise BadRequest(f"{self.target.engine.mount.path}{target_name} already exists")

    def iter_accesses(self) -> Iterator[SecretAccess]:
        """Yield the operations on the source and the target of each secret."""
        source, target = self.source, self.target
        operation, prefix = (Operation.READ, "data") if self.mover.is_copy else (Operation.DELETE, "metadata")
        for item in self.checked_secrets:
            yield SecretAccess(operation, source.engine.mount, source.build_api_path(prefix, item.name))
            yield SecretAccess(Operation.CREATE, target.engine.mount, target.build_api_path("data", item.target_name))

    def write(self, tx: Transaction) -> None:
        """Transfer the checked secrets in their current state. `tx` is on the source's view."""
        target_tx, folder = tx.for_view(self.target.engine.view), self.source.name
        if not self.is_batched and self.source.is_folder:
            names = tx.walk(METADATA + folder, limit=len(self.checked_secrets) + 1)
            if names != [item.name[len(folder) :] for item in self.checked_secrets]:
                raise self._build_conflict_error()
        source, target = MountTransaction(tx, load_config(tx)), MountTransaction(target_tx, load_config(target_tx))
        moves = []
        for planned in self.checked_secrets:
            item: _CheckedSecret | None = planned
            encoded_metadata = tx.get(METADATA + planned.name)
            if (
                encoded_metadata != planned.encoded_metadata
                or target_tx.get(METADATA + planned.target_name) is not None
            ):
                item = self._check_secret(target_tx, planned.name, encoded_metadata)
            if item is None:
                raise self._build_conflict_error()
            self.mover.transfer(source, target, item.name, item.target_name, item.secret)
            moves.append((item.name, item.target_name, item.secret.created))
        self.mover.record(tx, target_tx, moves)

    def _build_conflict_error(self) -> BadRequest:
        return BadRequest(f"secrets at {self.source.path} were added or removed during the request; retry")


def _resolve_target(source: KVLocation, target: KVLocation) -> KVLocation:
    """Return the target as the same kind of location as the source. A secret keeps its name in a target folder."""
    if source.is_folder:
        return target if target.is_folder else KVLocation(target.engine, target.name + "/")
    return KVLocation(target.engine, target.name + source.name.rpartition("/")[2]) if target.is_folder else target


async def move_secrets(engine: SystemEngine, request: Request) -> Response:
    """Move or copy the secrets, or their next batch. With `dry_run`, only check and count them."""
    components = engine.components
    caller = await load_caller(components, request)
    source = await resolve_location(components, caller, "from")
    target = _resolve_target(source, await resolve_location(components, caller, "to"))
    if source.path == target.path:
        raise BadRequest(f'"from" and "to" must differ, but both are {source.path}')
    is_rate_limited = components.descendants.has_rate_limit()
    unbatched_limit = RATE_LIMITED_SIZE_MAX if is_rate_limited else UNBATCHED_SIZE_MAX
    move = _Move(caller, source, target, unbatched_limit, components.sync)
    move.authorizer.authorize_locations()
    cursor_key = components.tokens.derive_key(KEY_PURPOSE)
    associated_data = msgspec.json.encode(
        [request.token, source.path, target.path, move.mover.is_copy, move.is_batched]
    )
    after = decrypt_cursor(cursor_key, associated_data, cursor).name if (cursor := request.get("after", "")) else ""
    await engine.scans.run_steps(move.scan(after))
    if not after and not move.size.secrets + move.already_copied_count:
        raise NotFound(source.build_not_found_message())
    is_partial = len(move.checked_secrets) < move.size.secrets
    if is_partial and not move.is_batched:
        raise BadRequest(
            f"{source.path} is too large for one transaction, which holds {move.limit.secrets:,} secrets, "
            f"{move.limit.values:,} copied versions or {move.limit.bytes >> 20} MiB; use -batched"
        )
    data = {"from": source.path, "to": target.path, "already_copied": move.already_copied_count, "next": ""}
    if request.get("dry_run"):
        policies = await list_read_access_changes(engine, caller, source, target, is_copy=move.mover.is_copy)
        counts = {"secrets": move.size.secrets, "versions": move.version_count, "unsynced": move.unsynced_count}
        return Response(data={**data, **counts, "policies": policies})
    components.descendants.charge_writes(len(move.checked_secrets) * (1 if move.mover.is_copy else 2))
    async with (
        audit_accesses(components.audit, caller, move.iter_accesses()),
        components.event_feed.retention.reserve_room(),
    ):
        if not move.mover.is_copy:
            now = source.engine.now()
            leaving = ((item.name, item.secret, now) for item in move.checked_secrets)
            await withdraw_path_only_shares(source.engine, leaving)
        for location in (source, target):
            components.mounts.require_mounted(location.engine.mount, location.path)
        with source.engine.view.transaction() as tx:
            move.write(tx)
        await tx.commit()
    if is_partial:
        data["next"] = encrypt_cursor(cursor_key, associated_data, ScanPosition(name=move.checked_secrets[-1].name))
    version_count = sum(len(item.secret.versions) for item in move.checked_secrets)
    return Response(data={**data, "secrets": len(move.checked_secrets), "versions": version_count})


PATHS: Final = (
    Path(
        "move",
        fields={
            "from": Text("A secret, or a folder with a trailing slash: secret/team/.", max_length=PATH_CHARACTERS_MAX),
            "to": Text("The new path, in any KV v2 mount.", max_length=PATH_CHARACTERS_MAX),
            "copy": Bool("Keep the source.", default=False),
            "batched": Bool("Transfer one batch per request, for a folder of any size.", default=False),
            "after": Text("With batched: the `next` cursor of the previous response."),
            "dry_run": Bool("Check and count the secrets, and change nothing.", default=False),
        },
        update=move_secrets,
        in_namespaces=True,
        body_bytes_max=64 << 10,
        response_fields={
            "from": Text("The source."),
            "to": Text("The target."),
            "secrets": Int("Number of secrets that this request transferred, or that a dry run found."),
            "versions": Int("Total number of versions of those secrets."),
            "already_copied": Int("Number of secrets that an earlier batched copy already wrote to the target."),
            "policies": AnyValue(
                "For a dry run: the policies whose `read` access changes, with name, gains and losses."
            ),
            "unsynced": Int("For a dry run: the number of synced secrets whose copies in a cloud the move deletes."),
            "next": Text("The cursor for `after`; empty when everything is transferred."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Move or copy KV v2 secrets with all their versions.",
        description="Policies apply to each secret. If one is denied or its target exists, nothing changes.",
    ),
)
