"""The token store: look up, create, use and renew tokens.

Under `token/`, `id/<salted id>` holds the entry, `accessor/<salted accessor>` points to it, and
`parent/<parent>/<child>` indexes the tree. `salt` is generated once, and `batch-key` at each rekey. The token itself is
never stored. After a takeover, `vault-batch-keys` decrypts the old cluster's batch tokens, and `retained-batch` is
the entry of the one batch token that outlives the key which a catch-up has replaced: its caller's.

A token's `key` is its salted ID. Its `due` is the time at which the expiration manager revokes it.
"""

import hmac
import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from hashlib import sha256
from typing import Final

from msgspec.structs import replace

from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, Unavailable
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens import batch, ids, vault_tokens
from strongroom_node.tokens.batch_tombstones import BatchTombstoneStore
from strongroom_node.tokens.keys import TOKEN_PREFIX
from strongroom_node.tokens.policies import RESPONSE_WRAPPING_POLICY
from strongroom_node.tokens.record import (
    ANCESTORS_MAX,
    LAST_USE,
    AccessorEntry,
    build_expiration_index_id,
    decode_accessor,
    decode_entry,
    encode_accessor,
    encode_entry,
    is_alive,
    is_alive_or_in_last_use,
)
from strongroom_node.tokens.revocation import LeaseDetacher, TokenTree, TokenTreeLookup
from strongroom_node.tokens.tombstones import DeletionGuard, TombstoneStore
from strongroom_node.tokens.ttl import GrantedTTL
from strongroom_storage.errors import StorageError
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

LAST_USE_SECONDS_MAX: Final = 300.0
"""A token whose last use was interrupted by a crash is revoked after this time; no request runs longer."""

RETAINED_BATCH_PATH: Final = "retained-batch"

OMITTED_EXPIRED_TOKENS_MAX: Final = 256
"""Maximum number of expired tokens omitted from an accessor list. More exist only while revocation is delayed."""


class TokenStore:
    """All tokens of a namespace. Reads are synchronous; `now` returns Unix seconds.

    Cached values are checked against storage on each use (`get_cached`). The salt is the exception, because it changes
    only on a snapshot restore.
    """

    def __init__(
        self,
        scope: Scope,
        index: LeaseIndex,
        now: Callable[[], float],
        namespace: Namespace = ROOT_NAMESPACE,
        find_token_tree: TokenTreeLookup = lambda _namespace_id: None,
        *,
        record_duration: Callable[[str, float], None] = lambda _metric, _seconds: None,
    ) -> None:
        self._record_duration = record_duration
        self.now = now
        self.namespace = namespace
        self._suffix = namespace.suffix
        self._token_namespace_id = namespace.token_namespace_id
        """The `namespace` field of the tokens issued here: the namespace's ID, or "" for root."""
        self._inline_entries: dict[str, TokenEntry] = {}
        self._index = index
        self._view = scope.view(TOKEN_PREFIX)
        self._entries = self._view.sub_view("id/")
        self._tree = TokenTree(scope, index, now, find_token_tree)
        self.tombstones = TombstoneStore(scope.view(""), self._token_namespace_id, {})
        self.batch_tombstones = BatchTombstoneStore(scope.view(""))
        self._views_from_root: Sequence[StorageView] = (self._view,)
        """The `token/` views from the root namespace's down to this one."""
        self._salt = b""

    @property
    def view(self) -> StorageView:
        """Return the storage view of tokens. Its transactions may span tokens, leases and cubbyholes."""
        return self._view

    def derive_key(self, purpose: bytes) -> bytes:
        """Derive a 64-byte key that all nodes share until the next root key rotation. Raises Unavailable."""
        key = self._get_batch_key()
        if key is None:
            raise Unavailable("the token store is not ready")
        return hmac.digest(key, purpose, "sha512")

    def _get_batch_key(self) -> bytes | None:
        return self._view.get_cached("batch-key", bytes)

    async def ensure_keys(self) -> None:
        """Generate the salt and the batch key if they do not exist. Call this on the active node after each unseal."""
        with self._view.transaction() as tx:
            if tx.get("salt") is None:
                tx.put("salt", ids.generate_salt())
            if tx.get("batch-key") is None:
                tx.put("batch-key", batch.generate_key())
        await tx.commit()

    def build_rekey_records(self) -> dict[str, bytes | None]:
        """Return a new batch key, to be written together with a new root key. It invalidates all batch tokens."""
        return {
            self._view.prefix + "batch-key": batch.generate_key(),
            self._view.prefix + vault_tokens.VAULT_BATCH_KEYS_PATH: None,
            self._view.prefix + RETAINED_BATCH_PATH: None,
        }

    async def delete_expired_vault_batch_keys(self) -> None:
        """Delete the keys of the cluster that was taken over, if all of its batch tokens have expired."""
        keys = self._view.get_cached(vault_tokens.VAULT_BATCH_KEYS_PATH, vault_tokens.decode_batch_keys)
        if keys is not None and keys.expire_time <= self.now():
            with self._view.transaction() as tx:
                tx.delete(vault_tokens.VAULT_BATCH_KEYS_PATH)
            await tx.commit()

    # --- looking up

    def lookup(self, token: str) -> TokenEntry | None:
        """Return a usable token's entry, or None if the token is unknown, expired, revoked, forged or used up."""
        if len(token) > ids.SERVICE_TOKEN_CHARACTERS_MAX:
            if len(token) > ids.TOKEN_CHARACTERS_MAX:
                return None
            if token.startswith(vault_tokens.BATCH_PREFIXES):
                return self._lookup_vault_batch(token)
            if token.startswith(ids.BATCH_PREFIX):
                return self._lookup_batch(token)
            if (stored_token := vault_tokens.extract_stored_token(token)) != token:
                return self._lookup_signed(stored_token)
        entry = self._entries.get_cached(ids.hash_token(self._salt, token), decode_entry) if self._salt else None
        if entry is None:
            if not self._reload_salt():
                return None
            entry = self._entries.get_cached(ids.hash_token(self._salt, token), decode_entry)
        return self._filter_usable(entry)

    def lookup_key(self, key: str) -> TokenEntry | None:
        """Return the entry with this salted ID if the token is usable, else None."""
        return self._filter_usable(self._entries.get_cached(key, decode_entry))

    def _filter_usable(self, entry: TokenEntry | None) -> TokenEntry | None:
        is_usable = entry is not None and is_alive(entry, self.now()) and self.tombstones.find(entry) is None
        return entry if is_usable else None

    def lookup_accessor(self, accessor: str) -> TokenEntry | None:
        """Return the entry with this accessor if the token is usable, else None."""
        if not accessor or len(accessor) > ids.TOKEN_CHARACTERS_MAX or not (self._salt or self._reload_salt()):
            return None
        for _ in range(2):
            accessor_entry = self._view.get_cached(
                "accessor/" + ids.hash_accessor(self._salt, accessor), decode_accessor
            )
            if accessor_entry is not None:
                return self.lookup_key(accessor_entry.key)
            if not self._reload_salt():
                break
        return None

    def find_key_by_accessor(self, accessor_key: str) -> str:
        """Return the salted ID of the token with a salted accessor, regardless of its state, or ""."""
        accessor_entry = self._view.get_cached("accessor/" + accessor_key, decode_accessor)
        return "" if accessor_entry is None else accessor_entry.key

    def get_stored(self, key: str) -> TokenEntry | None:
        """Return the entry with this salted ID regardless of its state, for expiration and lease handling."""
        return self._entries.get_cached(key, decode_entry)

    def list_owners(self, entry: TokenEntry) -> tuple[tuple[str, str], ...]:
        """Return the namespace ID and ID of each entity whose offboarding revokes a token.

        These are its own entity and those of its ancestors. Unlike `creators`, they exclude the creator of an orphan.
        """
        owners = [creator for creator in entry.creators if creator[1]]
        if owners and entry.policies != (RESPONSE_WRAPPING_POLICY,):
            lineage = [entry]
            while (
                (key := lineage[-1].parent) and len(lineage) <= ANCESTORS_MAX and (parent := self._lookup_parent(key))
            ):
                lineage.append(parent)
            if not lineage[-1].parent:  # otherwise any creator may have an ancestor
                entities = {(each.namespace, each.entity_id) for each in lineage}
                owners = [creator for creator in owners if creator in entities]
        return (*owners, (entry.namespace, entry.entity_id)) if entry.entity_id else tuple(owners)

    def find_lineage_expiry(self, entry: TokenEntry) -> float:
        """Return when a token or the first of its ancestors expires: infinity for never, and a past time if unknown."""
        expires_at = math.inf
        for _ in range(ANCESTORS_MAX + 1):
            expires_at = min(expires_at, entry.expire_time or math.inf)
            if not entry.parent:
                return expires_at
            if (parent := self._lookup_parent(entry.parent)) is None:
                break
            entry = parent
        return entry.creation_time

    def list_accessors(self, after: str = "", limit: int = 1000) -> tuple[list[str], str]:
        """Return a page of accessors and the cursor of the next page, which is empty after the last page.

        Token entries are not read, because that would take most of the time and evict entries in use from the cache.
        Expired tokens that are still stored are found at the start of the expiration index instead.
        """
        now = self.now()
        expired_keys = {
            due.token for due in self._index.list_due(OMITTED_EXPIRED_TOKENS_MAX, now) if due.due_time <= now
        }
        names = self._view.list_page("accessor", after=after, limit=limit)
        accessors = []
        for name in names:
            packed = self._view.get("accessor/" + name)
            if packed is None:
                continue
            entry = decode_accessor(packed)
            if entry.key not in expired_keys:
                accessors.append(entry.accessor)
        return accessors, names[-1] if len(names) == limit else ""

    def compute_accessor_key(self, accessor: str) -> str:
        """Return the salted form of an accessor, which is also its list cursor, or "" for an empty accessor."""
        return ids.hash_accessor(self._salt, accessor) if accessor and (self._salt or self._reload_salt()) else ""

    def _lookup_batch(self, token: str) -> TokenEntry | None:
        if (inline_entry := self._inline_entries.get(token)) is not None:
            return inline_entry if is_alive(inline_entry, self.now()) else None
        key = self._get_batch_key()
        if key is None or not (self._salt or self._reload_salt()):
            return None
        token_key = ids.hash_token(self._salt, token)
        entry = batch.decrypt_token(key, token, token_key, self._token_namespace_id) or self._get_retained(token_key)
        if entry is None or not is_alive(entry, self.now()) or self.batch_tombstones.is_invalidated(entry):
            return None
        if entry.parent and self._lookup_parent(entry.parent) is None:
            return None
        return entry

    def retain_batch_token(self, tx: Transaction, packed_entry: bytes) -> None:
        """Accept one batch token of a former key until the current key is replaced.

        The record names that key, because a rekey by version 0.5 does not delete the record.
        """
        tx.put(RETAINED_BATCH_PATH, sha256(tx.get("batch-key") or b"").digest() + packed_entry)

    def _get_retained(self, token_key: str) -> TokenEntry | None:
        record = self._view.get(RETAINED_BATCH_PATH)
        if record is None:
            return None
        fingerprint = sha256(self._view.get("batch-key") or b"").digest()
        entry = decode_entry(record[len(fingerprint) :])
        return entry if record.startswith(fingerprint) and hmac.compare_digest(entry.key, token_key) else None

    def _lookup_signed(self, stored_token: str) -> TokenEntry | None:
        """Look up the ID embedded in a signed `hvs.` token, but only if Vault issued that token in signed form.

        Otherwise any token could be presented in many forms, each with a different hash in the audit log.
        """
        entry = self.lookup_key(self.compute_key(stored_token))
        return entry if entry is not None and entry.has_signed_form else None

    def lookup_access_grant(self, token: str) -> vault_tokens.AccessGrant | None:
        """Return the grant of an unexpired OIDC access token from before a takeover. `lookup` rejects such a token."""
        claims = self._decrypt_vault_batch(token) if len(token) <= ids.TOKEN_CHARACTERS_MAX else None
        return None if claims is None else claims.access_grant

    def _lookup_vault_batch(self, token: str) -> TokenEntry | None:
        claims = self._decrypt_vault_batch(token)
        if claims is None or not claims.is_acceptable:  # it has unsupported restrictions or unassignable policies
            return None
        entry = replace(claims.entry, key=self.compute_key(token))
        if self.batch_tombstones.is_invalidated(entry):
            return None
        if not claims.parent_token:
            return entry
        for view in self._views_from_root:  # the parent may be from an ancestor namespace with its own salt
            parent = ids.hash_token(view.get_cached("salt", bytes) or b"", claims.parent_token)
            if self._lookup_parent(parent) is not None:
                return replace(entry, parent=parent)
        return None

    def _decrypt_vault_batch(self, token: str) -> vault_tokens.VaultBatchToken | None:
        """Return the contents of a batch token that the old cluster issued in this namespace, unless it has expired."""
        keys = self._views_from_root[0].get_cached(vault_tokens.VAULT_BATCH_KEYS_PATH, vault_tokens.decode_batch_keys)
        if keys is None or keys.expire_time <= self.now():
            return None
        claims = vault_tokens.decrypt_batch_token(keys.keys_by_term, token)
        if (
            claims is None
            or claims.entry.namespace != self._token_namespace_id
            or token.split(".")[2:] != self._suffix.split(".")[1:]
        ):
            return None
        return claims if is_alive(claims.entry, self.now()) else None

    def compute_key(self, token: str) -> str:
        """Return the salted ID under which this namespace stores a token."""
        self._reload_salt()
        return ids.hash_token(self._salt, vault_tokens.normalize_batch_prefix(token))

    def _lookup_parent(self, key: str) -> TokenEntry | None:
        return self.lookup_key(key)

    def _prepare_owning_token(self, tx: Transaction, key: str) -> TokenEntry | None:
        """Read the token that is about to own a child token or a lease. `tx` must be a transaction on `token/`.

        The subclass for child namespaces also writes a local record for a token of an ancestor namespace.
        """
        return tx.get_cached("id/" + key, decode_entry)

    def _reload_salt(self) -> bool:
        """Reload the salt. Return True if it has changed, as on first use or after a snapshot restore."""
        salt = self._view.get_cached("salt", bytes) or b""
        has_changed = salt != self._salt
        self._salt = salt
        return has_changed and bool(salt)

    # --- creating

    async def create(
        self, draft: TokenEntry, *, token: str = "", has_lease: bool = True, guard: DeletionGuard | None = None
    ) -> tuple[str, TokenEntry]:
        """Create a service or batch token. See `create_in_transaction`."""
        if draft.type == "batch":
            if guard is not None:
                guard.check()
            return self._create_batch(replace(draft, internal=self.batch_tombstones.add_exemptions(draft)))
        with self._view.transaction() as tx:
            if guard is not None:
                guard.check(tx)
            token_and_entry = self.create_in_transaction(tx, draft, token=token, has_lease=has_lease)
        await tx.commit()
        return token_and_entry

    def create_in_transaction(
        self, tx: Transaction, draft: TokenEntry, *, token: str = "", has_lease: bool = True
    ) -> tuple[str, TokenEntry]:
        """Create a service token in the caller's transaction. Return the token and its entry.

        `draft` provides everything except the key, accessor, lease ID and due time. Unless it sets `expire_time`, the
        token expires `creation_ttl` after `creation_time`. Raises BadRequest if the token already exists or its parent
        does not.
        """
        token_tx = tx.for_view(self._view)
        self._salt = token_tx.get_cached("salt", bytes) or b""
        if not self._salt:
            raise Unavailable("the token store is not ready")
        is_custom_id = bool(token)
        token = token or ids.generate_service_token() + self._suffix
        key = ids.hash_token(self._salt, token)
        accessor = ids.generate_accessor() + self._suffix
        if is_custom_id and token_tx.get("id/" + key) is not None:
            raise BadRequest("cannot create a token with a duplicate ID")
        expire_time = draft.expire_time or (draft.creation_time + draft.creation_ttl if draft.creation_ttl else 0.0)
        entry = replace(
            draft,
            key=key,
            accessor=accessor,
            expire_time=expire_time,
            ttl=draft.ttl or draft.creation_ttl,
            lease_id=f"{draft.path}/{key}{self._suffix}" if has_lease else "",
            namespace=self._token_namespace_id,
            due=expire_time,
            internal=self.tombstones.add_exemptions(tx, draft),
        )
        if entry.parent:
            self._require_parent(token_tx, entry.parent)
        self._put_records(token_tx, entry)
        return token, entry

    def import_in_transaction(self, tx: Transaction, entry: TokenEntry) -> None:
        """Store another cluster's token, whose key is from `compute_key`. Its parent must be stored already."""
        if entry.parent:
            self.register_owning_token(tx, entry.parent)
        self._put_records(tx.for_view(self._view), entry)

    def register_owning_token(self, tx: Transaction, key: str) -> None:
        """Allow a token to own child tokens or leases in this namespace. Raises PermissionDenied if it is not stored.

        The token may belong to this namespace or to an ancestor, and it may have expired.
        """
        if self._prepare_owning_token(tx.for_view(self._view), key) is None:
            raise PermissionDenied

    def _put_records(self, tx: Transaction, entry: TokenEntry) -> None:
        key, accessor = entry.key, entry.accessor
        if entry.parent:
            tx.put(f"parent/{entry.parent}/{key}", b"")
        tx.put("id/" + key, encode_entry(entry))
        tx.put("accessor/" + ids.hash_accessor(self._salt, accessor), encode_accessor(AccessorEntry(accessor, key)))
        self._index.entities.put(tx, entry)
        if entry.lease_id:
            self._index.put_token_lease(tx, entry)
        self._index.set_due(tx, build_expiration_index_id(entry), 0.0, entry.due, key)

    async def create_root(
        self, *, token_id: str = "", path: str = "auth/token/root", display_name: str = "root", has_lease: bool = False
    ) -> str:
        """Create and return a non-expiring root token, for init and root generation. Dev mode sets `token_id`."""
        draft = TokenEntry(
            key="", policies=("root",), path=path, display_name=display_name, creation_time=self.now(), renewable=False
        )
        token, _ = await self.create(draft, token=token_id, has_lease=has_lease)
        return token

    def create_inline(self, draft: TokenEntry) -> tuple[str, TokenEntry]:
        """Create the token of an inline login: a random batch token that is valid only within `accept_inline`."""
        token = ids.generate_inline_token() + self._suffix
        expire_time = draft.creation_time + draft.creation_ttl
        return token, replace(
            draft,
            key=self.compute_key(token),
            expire_time=expire_time,
            ttl=draft.creation_ttl,
            namespace=self._token_namespace_id,
        )

    @contextmanager
    def accept_inline(self, token: str, entry: TokenEntry) -> Iterator[None]:
        """Accept an inline token in this process for the duration of the `with` block.

        The token is valid nowhere else, so a response may safely reveal it.
        """
        self._inline_entries[token] = entry
        try:
            yield
        finally:
            del self._inline_entries[token]

    def _create_batch(self, draft: TokenEntry) -> tuple[str, TokenEntry]:
        key = self._get_batch_key()
        if key is None or not (self._salt or self._reload_salt()):
            raise Unavailable("the token store is not ready")
        if draft.parent and self._lookup_parent(draft.parent) is None:
            raise BadRequest("parent token lookup failed: no parent found")
        token = batch.encrypt_token(key, draft, self._suffix)
        entry = batch.decrypt_token(key, token, ids.hash_token(self._salt, token), self._token_namespace_id)
        if entry is None:
            raise Unavailable("the batch key changed concurrently")
        return token, entry

    def _require_parent(self, tx: Transaction, parent: str) -> None:
        entry = self._prepare_owning_token(tx, parent)
        if entry is None or not is_alive(entry, self.now()):
            raise BadRequest("parent token lookup failed: no parent found")

    # --- using

    async def consume_use(self, entry: TokenEntry) -> TokenEntry:
        """Consume one use of a token. Return the entry with the remaining uses, or with LAST_USE for the last one.

        Raises PermissionDenied if no use is left. Of several concurrent requests for the last use, exactly one
        succeeds.
        """
        if not entry.num_uses:
            return entry
        with self._view.transaction() as tx:
            packed = tx.get("id/" + entry.key)
            stored_entry = None if packed is None else decode_entry(packed)
            if stored_entry is None or not is_alive(stored_entry, self.now()):
                raise PermissionDenied
            updated_entry = replace(stored_entry, num_uses=stored_entry.num_uses - 1 or LAST_USE)
            if updated_entry.num_uses == LAST_USE:
                updated_entry = self._schedule_last_use_revocation(tx, updated_entry)
            tx.put("id/" + entry.key, encode_entry(updated_entry))
        await tx.commit()
        return updated_entry

    def _schedule_last_use_revocation(self, tx: Transaction, entry: TokenEntry) -> TokenEntry:
        due = self.now() + LAST_USE_SECONDS_MAX
        if entry.due and entry.due < due:
            return entry
        self._index.set_due(tx, build_expiration_index_id(entry), entry.due, due, entry.key)
        return replace(entry, due=due)

    async def revoke_after_last_use(self, entry: TokenEntry) -> None:
        """Revoke a token after the request that was its last use.

        A failed write must not discard that request's response, which may be the only copy of a wrapped secret. The
        token is already unusable, and `consume_use` has scheduled its revocation.
        """
        with suppress(StorageError):
            await self.revoke(entry.key)

    def require_existing(self, tx: Transaction, key: str) -> None:
        """Raise PermissionDenied unless the token is valid in the caller's transaction.

        A use-limited token still counts as valid during the request that consumes its last use.
        """
        entry = self._prepare_owning_token(tx.for_view(self._view), key)
        if entry is None or not is_alive_or_in_last_use(entry, self.now()):
            raise PermissionDenied

    def is_usable(self, tx: Transaction, key: str) -> bool:
        """Return whether the token is usable, as the caller's transaction sees it."""
        packed = tx.for_view(self._view).get("id/" + key)
        return packed is not None and is_alive(decode_entry(packed), self.now())

    def is_stored(self, tx: Transaction, key: str) -> bool:
        """Return whether the token has a record in any state, as the caller's transaction sees it."""
        return tx.for_view(self._view).get("id/" + key) is not None

    # --- renewing

    async def renew(
        self, entry: TokenEntry, compute_renewal_ttl: Callable[[TokenEntry], GrantedTTL]
    ) -> tuple[TokenEntry, GrantedTTL]:
        """Set a token's new expiry. `compute_renewal_ttl` receives the current entry and may raise to deny the renewal.

        Raises BadRequest if the token has expired or `require_renewable` rejects it.
        """
        require_renewable(entry)
        started_at = time.perf_counter()
        with self._view.transaction() as tx:
            packed = tx.get("id/" + entry.key)
            stored_entry = None if packed is None else decode_entry(packed)
            if stored_entry is None or not is_alive_or_in_last_use(stored_entry, self.now()):
                raise BadRequest("lease expired")
            require_renewable(stored_entry)
            granted_ttl = compute_renewal_ttl(stored_entry)
            # A token in its last use must not outlive that request, regardless of the renewal.
            due = stored_entry.due if stored_entry.num_uses == LAST_USE else granted_ttl.expire_time
            renewed_entry = replace(
                stored_entry, ttl=granted_ttl.ttl, expire_time=granted_ttl.expire_time, last_renewal=self.now(), due=due
            )
            self._index.set_due(tx, build_expiration_index_id(stored_entry), stored_entry.due, due, stored_entry.key)
            tx.put("id/" + stored_entry.key, encode_entry(renewed_entry))
        await tx.commit()
        self._record_duration("expire.renew-token", time.perf_counter() - started_at)
        return renewed_entry, granted_ttl

    # --- revoking

    async def revoke(self, *keys: str) -> None:
        """Revoke tokens with all their descendants, leases and cubbyholes. Ignore unknown tokens."""
        started_at = time.perf_counter()
        await self._tree.revoke(dict.fromkeys(keys))
        for _ in keys:  # as in Vault, descendants do not count
            self._record_duration("expire.revoke", time.perf_counter() - started_at)

    async def revoke_keeping_leases(self, detachers: Mapping[str, LeaseDetacher]) -> None:
        """Revoke tokens like `revoke`, but pass the leases of each token's tree to its detacher, and keep them."""
        await self._tree.revoke(detachers)

    async def revoke_by_value(self, token: str) -> None:
        """Revoke a token by its plaintext value, if it is usable."""
        entry = self.lookup(token)
        if entry is not None:
            await self.revoke(entry.key)

    async def revoke_orphan(self, key: str) -> None:
        """Revoke one token and turn its children into orphans."""
        await self._tree.revoke_orphan(key)

    def remove_in_transaction(self, tx: Transaction, key: str) -> None:
        """Revoke a token that can have neither children nor leases, in the caller's transaction (a wrapping token)."""
        self._tree.remove(tx.for_view(self._view), key)

    async def tidy(self) -> int:
        """Delete index entries and cubbyholes whose token no longer exists. Return the count."""
        return await self._tree.tidy()


def require_renewable(entry: TokenEntry) -> None:
    """Raise BadRequest for a token that cannot be renewed."""
    if entry.type == "batch":
        raise BadRequest("batch tokens cannot be renewed")
    if not entry.lease_id:
        raise BadRequest("invalid lease ID")
    if not entry.renewable or not entry.expire_time:
        raise BadRequest("lease is not renewable")
