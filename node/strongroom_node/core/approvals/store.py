"""The storage of requests pending approval.

A request's records are in the cubbyhole of its wrapping token, whose policy cannot read them. The records are
deleted when that token expires or is revoked, and count towards the namespace's limits until then. This holds even if
the request's mount is disabled or moved. `sys/control-group/pending/` indexes the tokens. The index entry of an
expired or revoked token is obsolete, and remains until a later request removes it.
"""

from collections.abc import Callable
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from strongroom_node.core.approvals.records import (
    ControlGroupConfig,
    PendingRequest,
    decode_config,
    decode_pending,
    decrypt_request,
    encrypt_request,
)
from strongroom_node.core.wrapping import INVALID_TOKEN, ResponseWrapper, WrapRecord
from strongroom_node.sdk.errors import BadRequest, TooManyRequests
from strongroom_node.sdk.response import WrapInfo
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.policies import CONTROL_GROUP_POLICY
from strongroom_node.tokens.store import TokenStore
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction

PENDING_MAX: Final = 1024
"""The limit on one namespace's pending requests. Each new request and each listing reads the whole index."""

PENDING_PER_CLIENT_MAX: Final = 32
"""The limit on one requester's pending requests: more than approvers would review, and far below `PENDING_MAX`."""

_REMOVALS_MAX: Final = 64
"""The maximum number of obsolete index entries that one new request removes."""

PREFIX: Final = "sys/control-group/"
_CUBBYHOLE_PREFIX: Final = "cubbyhole/"
_INDEX_PREFIX: Final = "pending/"
_CONFIG_KEY: Final = "config"
_RECORD_SUFFIX: Final = "/approval"
_DATA_SUFFIX: Final = "/approval-data"
_REQUEST_SUFFIX: Final = "/approval-call"

RESTORE_RULES: Final = RestoreRules(data=(_CONFIG_KEY,), credentials=(_INDEX_PREFIX,))


class ApprovalStore:
    """The pending requests of one namespace, by the salted ID of their wrapping token. `now` returns Unix seconds."""

    def __init__(self, scope: Scope, tokens: TokenStore, wrapping: ResponseWrapper, now: Callable[[], float]) -> None:
        self.view = scope.view(PREFIX)
        self._cubbyholes = scope.view(_CUBBYHOLE_PREFIX)
        self._tokens = tokens
        self._wrapping = wrapping
        self._now = now

    def get_config(self) -> ControlGroupConfig:
        """Return the namespace's settings."""
        return self.view.get_cached(_CONFIG_KEY, decode_config) or ControlGroupConfig()

    async def write_config(self, config: ControlGroupConfig) -> None:
        """Replace the namespace's settings."""
        with self.view.transaction() as tx:
            tx.put(_CONFIG_KEY, msgspec.json.encode(config))
        await tx.commit()

    # --- reading

    def find_by_token(self, token: str) -> PendingRequest | None:
        """Return the request of a wrapping token, or None for any other token."""
        return self._read_record(self._tokens.lookup(token))

    def find_by_accessor(self, accessor: str) -> PendingRequest | None:
        """Return the request of a wrapping token's accessor, or None for any other accessor."""
        return self._read_record(self._tokens.lookup_accessor(accessor))

    def find_by_key(self, key: str) -> PendingRequest | None:
        """Return the request for a key from `list_keys`, or None if its token has expired or was revoked."""
        return self._read_record(self._tokens.lookup_key(key))

    def get_stored(self, key: str) -> PendingRequest | None:
        """Return the request of a wrapping token's salted ID, even if the token has expired or is being revoked."""
        return self._read_record(self._tokens.get_stored(key))

    def list_keys(self) -> list[str]:
        """Return the keys of all pending requests and of some obsolete ones, in the order of their expiry."""
        return [_get_token_key(name) for name in self.view.list_page(_INDEX_PREFIX, limit=PENDING_MAX)]

    def _read_record(self, entry: TokenEntry | None) -> PendingRequest | None:
        if entry is None or entry.policies != (CONTROL_GROUP_POLICY,):
            return None
        return self._cubbyholes.get_cached(entry.key + _RECORD_SUFFIX, decode_pending)

    def read_data(self, pending: PendingRequest) -> dict[str, Any]:
        """Return the part of the request's data that is stored for approvers."""
        return msgspec.json.decode(self._cubbyholes.get(pending.key + _DATA_SUFFIX) or b"{}", type=dict[str, Any])

    def read_request(self, pending: PendingRequest, token: str) -> bytes:
        """Return the encoded request, which is encrypted with its wrapping token. Raises BadRequest."""
        ciphertext = self._cubbyholes.get(pending.key + _REQUEST_SUFFIX)
        if ciphertext is None:
            raise BadRequest(INVALID_TOKEN)
        return decrypt_request(token, ciphertext)

    # --- writing, in a transaction of `view`

    def get_in_transaction(self, tx: Transaction, key: str) -> PendingRequest | None:
        """Return a request as the transaction sees it, or None if its token is gone."""
        if not self._tokens.is_usable(tx, key):
            return None
        return tx.for_view(self._cubbyholes).get_cached(key + _RECORD_SUFFIX, decode_pending)

    def create_in_transaction(
        self, tx: Transaction, draft: PendingRequest, ttl: float, encoded_request: bytes, data: dict[str, Any]
    ) -> tuple[WrapInfo, PendingRequest]:
        """Create a wrapping token, and store `draft` with that token's key, accessor and expiry.

        Raises TooManyRequests.
        """
        self._prune_and_require_capacity(tx, draft.client)
        info, entry = self._wrapping.create_token_in_transaction(
            tx, WrapRecord(self._now(), ttl, draft.path), CONTROL_GROUP_POLICY
        )
        pending = replace(draft, key=entry.key, accessor=entry.accessor, expire_time=entry.expire_time)
        cubbyhole_tx = tx.for_view(self._cubbyholes)
        cubbyhole_tx.put(entry.key + _REQUEST_SUFFIX, encrypt_request(info.token, encoded_request))
        cubbyhole_tx.put(entry.key + _DATA_SUFFIX, msgspec.json.encode(data))
        self.put_in_transaction(tx, pending)
        tx.put(_build_index_key(pending), b"")
        return info, pending

    def put_in_transaction(self, tx: Transaction, pending: PendingRequest) -> None:
        """Store the new state of a request. A denial also deletes the encoded request and its data."""
        cubbyhole_tx = tx.for_view(self._cubbyholes)
        cubbyhole_tx.put(pending.key + _RECORD_SUFFIX, msgspec.json.encode(pending))
        if pending.denial is not None:
            cubbyhole_tx.delete(pending.key + _REQUEST_SUFFIX)
            cubbyhole_tx.delete(pending.key + _DATA_SUFFIX)

    def remove_in_transaction(self, tx: Transaction, pending: PendingRequest) -> None:
        """Delete a request with its wrapping token."""
        self._tokens.remove_in_transaction(tx, pending.key)
        tx.delete(_build_index_key(pending))

    def _prune_and_require_capacity(self, tx: Transaction, client: str) -> None:
        """Remove obsolete entries of the index, and raise TooManyRequests if there is still no room for a request.

        `client` is the hash that identifies the requester.
        """
        index_names = tx.list_page(_INDEX_PREFIX, limit=PENDING_MAX)
        client_index_names = {name for name in index_names if f".{client}." in name}
        candidates = (
            index_names if len(index_names) == PENDING_MAX else {*client_index_names, *index_names[:_REMOVALS_MAX]}
        )
        obsolete_index_names = [name for name in candidates if not self._tokens.is_usable(tx, _get_token_key(name))]
        if len(client_index_names.difference(obsolete_index_names)) >= PENDING_PER_CLIENT_MAX:
            raise TooManyRequests(
                f"a requester can have at most {PENDING_PER_CLIENT_MAX} requests pending approval; withdraw one"
            )
        if len(index_names) - len(obsolete_index_names) >= PENDING_MAX:
            raise TooManyRequests(f"a namespace can have at most {PENDING_MAX} requests pending approval")
        for name in obsolete_index_names[:_REMOVALS_MAX]:
            tx.delete(_INDEX_PREFIX + name)


def parse_index_key(storage_key: str) -> str:
    """Return the salted ID of the wrapping token if a key of a namespace is an entry of the index, or else ""."""
    return _get_token_key(storage_key) if storage_key.startswith(PREFIX + _INDEX_PREFIX) else ""


def build_record_key(token_key: str) -> str:
    """Return the key, in its namespace, of the request whose wrapping token has this salted ID."""
    return _CUBBYHOLE_PREFIX + token_key + _RECORD_SUFFIX


def parse_record_key(storage_key: str) -> str:
    """Return the salted ID of the token if a key of a namespace is where a request would be stored, or else "".

    Any token can write this key in its own cubbyhole, so the key alone does not prove that there is a request.
    """
    token_key = storage_key.removeprefix(_CUBBYHOLE_PREFIX).partition("/")[0]
    return token_key if storage_key == build_record_key(token_key) else ""


def _build_index_key(pending: PendingRequest) -> str:
    return f"{_INDEX_PREFIX}{int(pending.expire_time):012d}.{pending.client}.{pending.key}"


def _get_token_key(index_name: str) -> str:
    return index_name.rpartition(".")[2]
