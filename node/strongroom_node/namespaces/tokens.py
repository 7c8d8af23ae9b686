"""The token store of a namespace other than root, with the shadows of its ancestors' tokens.

A shadow is a placeholder token entry that lets a token of an ancestor namespace own a child token, a lease or a
cubbyhole here. It is stored under that token's salted ID (`key`). No client token resolves to the shadow, because the
ID was hashed with another namespace's salt. A shadow has no policies, no accessor and no expiry.

The namespace that issued the token (its home) lists the shadow as the child `<key>.<namespace id>`, and revocation
follows that link.
"""

import hmac
from collections.abc import Callable, Mapping
from typing import Final

from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens.ids import generate_salt
from strongroom_node.tokens.record import SHADOW, decode_entry, encode_entry
from strongroom_node.tokens.revocation import TokenTreeLookup
from strongroom_node.tokens.store import TokenStore
from strongroom_node.tokens.tombstones import TombstoneStore
from strongroom_node.tokens.vault_tokens import VaultBatchToken
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_BATCH_KEY_CONTEXT: Final = b"batch key of namespace "

BATCH_SALT_KEY: Final = "batch-salt"
"""The key, below `token/`, of a random part of the batch key's context. Only a deleted or restored namespace has it."""


def revoke_batch_tokens(tx: Transaction, scope: Scope) -> None:
    """Invalidate every batch token of a namespace, which changes the key that encrypts them."""
    tx.for_view(scope.view("token/")).put(BATCH_SALT_KEY, generate_salt())


def build_link_key(key: str, namespace: Namespace) -> str:
    """Return the key, below `token/` in a token's home, that links the token to its shadow in `namespace`."""
    return f"parent/{key}/{key}{namespace.suffix}"


class TenantTokenStore(TokenStore):
    """A namespace's tokens. `ancestors` are the views of its ancestors' scopes by token namespace ID, root first."""

    def __init__(
        self,
        scope: Scope,
        index: LeaseIndex,
        now: Callable[[], float],
        namespace: Namespace,
        find_token_tree: TokenTreeLookup,
        ancestors: Mapping[str, StorageView],
        *,
        record_duration: Callable[[str, float], None],
    ) -> None:
        super().__init__(scope, index, now, namespace, find_token_tree, record_duration=record_duration)
        self._ancestors = [view.sub_view("token/") for view in ancestors.values()]
        self._views_from_root = (*self._ancestors, self._view)
        self.tombstones = TombstoneStore(scope.view(""), namespace.token_namespace_id, ancestors)

    async def ensure_shadow(self, key: str) -> None:
        """Store the shadow of an ancestor's token if it is missing. Raises PermissionDenied if the token is gone."""
        with self._view.transaction() as tx:
            self.require_existing(tx, key)
        await tx.commit()

    def _get_batch_key(self) -> bytes | None:
        """Derive the batch token key from the root namespace's, so that a rekey need not open every namespace."""
        root_batch_key = self._ancestors[0].get_cached("batch-key", bytes)
        context = _BATCH_KEY_CONTEXT + self.namespace.id.encode() + self._get_batch_salt()
        return None if root_batch_key is None else hmac.digest(root_batch_key, context, "sha256")

    def _get_batch_salt(self) -> bytes:
        return self._view.get_cached(BATCH_SALT_KEY, bytes) or b""

    def _decrypt_vault_batch(self, token: str) -> VaultBatchToken | None:
        """Reject the batch tokens from before a takeover once the namespace was deleted. They have Vault's keys."""
        return None if self._get_batch_salt() else super()._decrypt_vault_batch(token)

    def _lookup_parent(self, key: str) -> TokenEntry | None:
        for view in (self._view, *self._ancestors):
            entry = view.get_cached("id/" + key, decode_entry)
            if entry is not None and entry.type != SHADOW:
                return self._filter_usable(entry)
        return None

    def _prepare_owning_token(self, tx: Transaction, key: str) -> TokenEntry | None:
        """Return the token itself, never its shadow, and write the shadow if the token is an ancestor's.

        If the token is no longer valid, the caller raises, which aborts the transaction and discards the shadow.
        """
        local_entry = tx.get_cached("id/" + key, decode_entry)
        if local_entry is not None and (local_entry.type != SHADOW or local_entry.revoked):
            return local_entry
        for view in self._ancestors:
            home_tx = tx.for_view(view)
            owner = home_tx.get_cached("id/" + key, decode_entry)
            if owner is not None and owner.type != SHADOW:
                if local_entry is None:
                    shadow = TokenEntry(key=key, type=SHADOW, path="auth/token/shadow", namespace=owner.namespace)
                    tx.put("id/" + key, encode_entry(shadow))
                    home_tx.put(build_link_key(key, self.namespace), b"")
                return owner
        return None
