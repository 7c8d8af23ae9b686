"""Revoke tokens with their children and leases, in transactions of bounded size.

A token with children is first marked as revoked, so that it is rejected and cannot create more. Its tree is then
deleted from the leaves up, the token itself last. The mark is also recorded in the expiration index, so that a new
active node resumes the revocation after a failover. A revocation that keeps the leases is not recorded there, because
the tree's tombstone resumes it (`tombstones.py`).

A child named `<key>.<namespace id>` is a *shadow*: a record that stands for the token in a descendant namespace
(`namespaces/tokens.py`). Its subtree is stored there, and is revoked in the same transactions.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from msgspec.structs import replace

from strongroom_node.lease_index.index import DUE_IMMEDIATELY, LeaseIndex
from strongroom_node.lease_index.lease import DECODE_ERRORS, Lease
from strongroom_node.lease_index.time_slices import CommitPipeline
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.tokens import ids
from strongroom_node.tokens.keys import TOKEN_PREFIX
from strongroom_node.tokens.record import (
    KEEP_LEASES,
    ORPHAN_CHILDREN,
    REVOKE_CHILDREN,
    build_expiration_index_id,
    decode_accessor,
    decode_entry,
    encode_entry,
)
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction

TRANSACTION_COST_MAX: Final = 64
"""Approximate number of records that one transaction touches, so that it blocks other requests for only about 1 ms.

The *cost* that the methods below return, and the *budget* that they receive, are in the same unit.
"""


TokenTreeLookup = Callable[[str], "TokenTree | None"]
"""Returns the token tree of a namespace by its ID, or None if the namespace is deleted or being deleted."""

LeaseDetacher = Callable[[TokenEntry, Lease], Lease]
"""Returns a token's lease as it is stored once the token is gone."""


class _Revocation(NamedTuple):
    """A token to revoke, and the index entry in `parent_tree` through which it was found, if any."""

    tree: TokenTree
    key: str
    detach: LeaseDetacher | None
    index_key: str = ""
    parent_tree: TokenTree | None = None


class TokenTree:
    """The tree of parent and child tokens, and its revocation."""

    def __init__(
        self, scope: Scope, index: LeaseIndex, now: Callable[[], float], find_token_tree: TokenTreeLookup
    ) -> None:
        self._view = scope.view(TOKEN_PREFIX)
        self._find_token_tree = find_token_tree
        self._index = index
        self._cubbyholes = scope.view("cubbyhole/")
        self._now = now

    async def revoke(self, detachers: Mapping[str, LeaseDetacher | None]) -> None:
        """Delete tokens by key, with all their descendants. Return once all deletions are committed.

        The leases of a token's tree expire immediately, unless it has a detacher.
        """
        stack = [_Revocation(self, key, detach) for key, detach in detachers.items()][::-1]
        commits = CommitPipeline(self._index.rate_limiter)
        while stack:
            await commits.wait_for_slot()
            with self._view.transaction() as tx:
                budget = TRANSACTION_COST_MAX
                while stack and budget > 0:
                    tree = stack[-1].tree
                    tree_tx = tx if tree is self else tx.for_view(tree._view)  # noqa: SLF001
                    budget -= tree._revoke_next(tree_tx, stack, budget)  # noqa: SLF001
            commits.add(tx)
        await commits.finish()
        self._index.notify_due()

    def _revoke_next(self, tx: Transaction, stack: list[_Revocation], budget: int) -> int:
        """Descend to the children of the top token on the stack, or delete it if it has none. Return the cost."""
        _, key, detach, index_key, parent_tree = stack[-1]
        owner = None if detach is None or (packed := tx.get("id/" + key)) is None else decode_entry(packed)
        if owner is None or owner.revoked not in {"", KEEP_LEASES}:  # a revocation that has started includes the leases
            detach = None
        children = tx.list_page(f"parent/{key}", limit=budget)
        if children:
            cost = self._mark_revoked(
                tx, key, KEEP_LEASES if detach else REVOKE_CHILDREN, is_tree_root=parent_tree is None
            )
            for child in children:
                child_key, _, namespace_id = child.partition(".")
                tree = self._find_token_tree(namespace_id) if namespace_id else self
                if tree is None:
                    tx.delete(f"parent/{key}/{child}")
                    cost += 1
                else:
                    stack.append(_Revocation(tree, child_key, detach, f"parent/{key}/{child}", self))
            return cost + 1
        if detach is not None and owner is not None:
            detached_count = self._index.detach_token_leases(tx, key, partial(detach, owner), self._now(), budget)
            if detached_count:
                return detached_count + self._mark_revoked(tx, key, KEEP_LEASES, is_tree_root=False)
        cost, is_deleted = self._delete_token(tx, key, budget)
        if is_deleted:
            stack.pop()
            if parent_tree is not None:
                tx.for_view(parent_tree._view).delete(index_key)  # noqa: SLF001
        return cost

    async def revoke_orphan(self, key: str) -> None:
        """Delete one token and turn its children into orphans, in all namespaces."""
        is_deleted = False
        while not is_deleted:
            with self._view.transaction() as tx:
                children = tx.list_page(f"parent/{key}", limit=TRANSACTION_COST_MAX)
                shadows = [child for child in children if "." in child]
                for child in children:
                    if child not in shadows:
                        self._orphan_child(tx, key, child)
                if shadows or len(children) == TRANSACTION_COST_MAX:
                    self._mark_revoked(tx, key, ORPHAN_CHILDREN, is_tree_root=True)
                else:
                    _, is_deleted = self._delete_token(tx, key, TRANSACTION_COST_MAX)
                    if not is_deleted:
                        self._mark_revoked(tx, key, ORPHAN_CHILDREN, is_tree_root=True)
            await tx.commit()
            for shadow in shadows:
                await self._revoke_orphan_shadow(key, shadow)
        self._index.notify_due()

    async def _revoke_orphan_shadow(self, key: str, name: str) -> None:
        if (tree := self._find_token_tree(name.partition(".")[2])) is not None:
            await tree.revoke_orphan(key)
        with self._view.transaction() as tx:
            tx.delete(f"parent/{key}/{name}")
        await tx.commit()

    def remove(self, tx: Transaction, key: str) -> None:
        """Delete a token that has no children and few leases, in a single transaction."""
        self._delete_token(tx, key, TRANSACTION_COST_MAX)

    def _orphan_child(self, tx: Transaction, parent: str, child: str) -> None:
        tx.delete(f"parent/{parent}/{child}")
        packed = tx.get("id/" + child)
        if packed is not None:
            tx.put("id/" + child, encode_entry(replace(decode_entry(packed), parent="")))

    def _mark_revoked(self, tx: Transaction, key: str, mode: str, *, is_tree_root: bool) -> int:
        """Mark a token as revoked, so that it is rejected from now on. Return the cost.

        `mode` is the value of `TokenEntry.revoked`. Only the root of a revocation is scheduled in the expiration
        index, because its descendants are reachable from it.
        """
        packed = tx.get("id/" + key)
        entry = None if packed is None else decode_entry(packed)
        if entry is None or entry.revoked not in {"", KEEP_LEASES} or entry.revoked == mode:
            return 1
        revoked_entry = replace(entry, revoked=mode)
        if is_tree_root and mode != KEEP_LEASES:
            self._index.set_due(tx, build_expiration_index_id(entry), entry.due, DUE_IMMEDIATELY, key)
            revoked_entry = replace(revoked_entry, due=DUE_IMMEDIATELY)
        tx.put("id/" + key, encode_entry(revoked_entry))
        return 3

    def _delete_token(self, tx: Transaction, key: str, budget: int) -> tuple[int, bool]:
        """Delete a childless token with its cubbyhole and lease, and expire the leases of its secrets immediately.

        Returns the cost and whether the deletion is complete. Work that exceeds `budget` continues in the next
        transaction.
        """
        cost = self._index.expire_token_leases(tx, key, self._now(), budget)
        if cost >= budget:
            self._mark_revoked(tx, key, REVOKE_CHILDREN, is_tree_root=True)
            return cost, False
        remaining_budget = budget - cost
        cubbyhole_key_count = tx.for_view(self._cubbyholes).delete_tree(key, remaining_budget)
        cost += cubbyhole_key_count + 1
        if cubbyhole_key_count >= remaining_budget:
            self._mark_revoked(tx, key, REVOKE_CHILDREN, is_tree_root=True)
            return cost, False
        packed = tx.get("id/" + key)
        if packed is None:
            return cost, True
        entry = decode_entry(packed)
        salt = tx.get("salt") or b""
        tx.delete("id/" + key)
        self._index.entities.delete(tx, entry)
        if entry.accessor:
            tx.delete("accessor/" + ids.hash_accessor(salt, entry.accessor))
        if entry.parent:
            tx.delete(f"parent/{entry.parent}/{key}")
        self._index.set_due(tx, build_expiration_index_id(entry), entry.due, 0.0)
        if entry.lease_id:
            self._index.delete_token_lease(tx, entry.lease_id)
        return cost + 5, True

    # --- tidying

    async def tidy(self) -> int:
        """Delete accessors, parent index entries and cubbyholes whose token no longer exists. Return the count."""
        removed_count = await self._tidy_index("accessor", self._is_accessor_dangling)
        removed_count += await self._tidy_index("parent", self._is_parent_link_dangling)
        after = ""
        while names := self._cubbyholes.list_page(after=after, limit=TRANSACTION_COST_MAX):
            for name in names:
                if self._view.get_modify_index("id/" + name.rstrip("/")) == 0:  # the token does not exist
                    removed_count += await self._remove_cubbyhole(name.rstrip("/"))
            await asyncio.sleep(0)
            after = names[-1]
        return removed_count

    async def _tidy_index(self, prefix: str, is_dangling: Callable[[Transaction, str], bool]) -> int:
        removed_count, after = 0, ""
        while keys := self._view.walk(prefix, after=after, limit=TRANSACTION_COST_MAX):
            with self._view.transaction() as tx:
                for key in keys:
                    with suppress(*DECODE_ERRORS):  # an unreadable token still exists
                        if is_dangling(tx, key):
                            tx.delete(f"{prefix}/{key}")
                            removed_count += 1
            await tx.commit()
            await asyncio.sleep(0)  # yield explicitly, because an empty commit does not
            after = keys[-1]
        return removed_count

    def _is_accessor_dangling(self, tx: Transaction, name: str) -> bool:
        packed = tx.get("accessor/" + name)
        return packed is not None and tx.get("id/" + decode_accessor(packed).key) is None

    def _is_parent_link_dangling(self, tx: Transaction, name: str) -> bool:
        parent, _, child = name.rpartition("/")
        return tx.get("id/" + (parent if "." in child else child)) is None  # a shadow's record is not stored here

    async def _remove_cubbyhole(self, key: str) -> int:
        removed_count, is_deleted = 0, False
        while not is_deleted:
            with self._view.transaction() as tx:
                count = (
                    0
                    if tx.get("id/" + key) is not None
                    else tx.for_view(self._cubbyholes).delete_tree(key, TRANSACTION_COST_MAX)
                )
            await tx.commit()
            removed_count, is_deleted = removed_count + count, count < TRANSACTION_COST_MAX
        return removed_count
