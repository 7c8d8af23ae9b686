"""Deletes a tainted namespace: its leases, external objects and tokens. Then it moves to the trash, or is erased."""

from contextlib import suppress
from typing import TYPE_CHECKING, Final

import structlog

from strongroom_node.core.components import Components
from strongroom_node.core.mount_manager import require_removable
from strongroom_node.core.mounts.trash import erase_mount_data
from strongroom_node.expiration.revocation import is_fatal_error
from strongroom_node.identity.mfa.records import LOGIN_EXPIRY_PREFIX, LOGIN_PREFIX
from strongroom_node.lease_index.index import DETACHED_INDEX, POSTPONED_INDEX
from strongroom_node.lease_index.lease import DECODE_ERRORS
from strongroom_node.lease_index.time_slices import CommitPipeline
from strongroom_node.namespaces.store import NamespaceRecord
from strongroom_node.namespaces.tokens import build_link_key
from strongroom_node.namespaces.trash import DELETE_BATCH_SIZE
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.tokens.record import SHADOW, decode_entry
from strongroom_storage.transaction import Transaction

if TYPE_CHECKING:
    from strongroom_node.namespaces.tree import NamespaceRuntime, NamespaceTree

_LEASE_PREFIXES: Final = ("id", "due", "token", "irrevocable", POSTPONED_INDEX, DETACHED_INDEX, "entity")
"""The leases and their indexes below `lease/`. The scheduled tasks there resume after a restore."""

_GRANT_PREFIXES: Final = ("oidc/grant", f"mfa/{LOGIN_PREFIX}", f"mfa/{LOGIN_EXPIRY_PREFIX}")
"""The OIDC provider's codes and access tokens, and the logins that wait for MFA."""

_SESSION_PREFIXES: Final = ("token/accessor", "token/parent", "cubbyhole", "shares", *_GRANT_PREFIXES)
"""What tokens leave behind, and the grants."""

SESSION_DIRECTORIES: Final = tuple(
    f"{prefix.removesuffix('/')}/"
    for prefix in (*(f"lease/{each}" for each in _LEASE_PREFIXES), "token/id", *_SESSION_PREFIXES)
)
"""Everything that a deleted namespace never gets back."""

_log = structlog.get_logger("core")


def require_deletable(components: Components) -> None:
    """Raise ClusterOnHold if the cluster is on hold and deleting the namespace could change an external system.

    A cluster is on hold from a takeover (a migration from Vault) until its activation.
    """
    for mount in components.mounts.all().values():
        require_removable(components, mount)


def is_being_erased(tree: NamespaceTree, record: NamespaceRecord) -> bool:
    """Return whether a namespace's deletion may have erased some of its data. Its leases go first."""
    if not record.tainted:
        return False
    return not (tree.trash.has_window(record) or tree.store.create_scope(record.id).view("lease/id/").walk(limit=1))


async def revoke_sessions(tree: NamespaceTree, namespace_id: str) -> None:
    """Revoke the tokens and grants of a namespace whose deletion a restore has canceled."""
    with tree.keep_open(namespace_id) as runtime:
        scope = runtime.components.scope
        await runtime.components.tokens.revoke(*scope.view("token/id/").walk())
    for prefix in _GRANT_PREFIXES:
        await erase_mount_data(scope.view(f"{prefix.removesuffix('/')}/"))
    tree.evict(namespace_id)


async def advance_deletion(tree: NamespaceTree, runtime: NamespaceRuntime, record: NamespaceRecord) -> bool:
    """Continue a deletion. Return True if it is complete, and False while some leases cannot be revoked yet."""
    components = runtime.components
    require_deletable(components)  # a mount may have been added while the deletion was accepted
    leases = components.scope.view("lease/id/")
    if leases.walk(limit=1):
        try:
            await components.leases.expire_all()
            await components.expiration.run_until_idle(with_tasks=False)
        except DECODE_ERRORS:
            if not record.is_forced:
                raise
    with leases.transaction() as tx:  # sees a lease whose commit is still in flight
        has_leases = bool(tx.walk(limit=1))
    if has_leases and not record.is_forced:
        return False
    if has_leases:
        _log.warning(
            "leases deleted without revocation", namespace=record.path, count=tree.ledger.get(record.id).usage.leases
        )
    for mount in components.mounts.all().values():
        try:
            await runtime.mount_manager.tear_down(mount)
        except Exception as error:  # no engine may prevent a forced deletion
            if not record.is_forced or is_fatal_error(error):
                raise
            _log.error(
                "cannot delete the external objects of a disabled mount", path=mount.path, error=type(error).__name__
            )
        components.lockout.delete_for_mount(mount.accessor)
    with suppress(RequestError, *DECODE_ERRORS):  # must not block the deletion; a restore from the trash tries again
        await runtime.mount_manager.cancel_interrupted_changes()
    if not await _move_to_trash(tree, components, record):
        await tree.trash.erase_children(record.id)
        await _purge(tree, components, record)
    tree.evict(record.id)
    _log.info("namespace deleted", path=record.path, id=record.id)
    return True


async def _move_to_trash(tree: NamespaceTree, components: Components, record: NamespaceRecord) -> bool:
    """Delete what must not return with a restore, and then the record. Return False if there is no undo window."""
    commits = CommitPipeline(tree.node.lease_rate_limiter)
    has_window = True
    is_trashed = False
    while has_window and not is_trashed:
        await commits.wait_for_slot()
        with components.scope.view("").transaction() as tx:
            has_window = tree.trash.get_window(tx, record) > 0  # a request may erase the namespace meanwhile
            if has_window and not (
                any(tx.delete_tree(f"lease/{prefix}", DELETE_BATCH_SIZE) for prefix in _LEASE_PREFIXES)
                or _delete_tokens(tree, components, tx)
                or any(tx.delete_tree(prefix, DELETE_BATCH_SIZE) for prefix in _SESSION_PREFIXES)
            ):
                tree.trash.add(tx, record, tree.node.now())
                is_trashed = True
        commits.add(tx)
    await commits.finish()
    return is_trashed


async def _purge(tree: NamespaceTree, components: Components, record: NamespaceRecord) -> None:
    """Delete the namespace's data in batches. The first transaction that finds no data deletes its record."""
    commits = CommitPipeline(tree.node.lease_rate_limiter)
    is_purged = False
    while not is_purged:
        await commits.wait_for_slot()
        with components.scope.view("").transaction() as tx:
            # Delete leases first, so that a half-deleted mount cannot revoke a remaining lease after a failover.
            if not (
                tx.delete_tree("lease", DELETE_BATCH_SIZE)
                or _delete_tokens(tree, components, tx)
                or tx.delete_tree("", DELETE_BATCH_SIZE)
            ):
                tree.ledger.delete_entry(tx, record)
                tree.store.delete(tx, record)
                is_purged = True
        commits.add(tx)
    await commits.finish()


def _delete_tokens(tree: NamespaceTree, components: Components, tx: Transaction) -> int:
    """Delete a batch of token records and return their number.

    A shadow token represents a token of an ancestor namespace. The ancestor namespace stores a link from its token to
    the shadow token, and that link is deleted too.
    """
    keys = tx.walk("token/id", limit=DELETE_BATCH_SIZE)
    for key in keys:
        with suppress(*DECODE_ERRORS):  # a leftover link is deleted later, with the ancestor's token
            entry = decode_entry(tx.get("token/id/" + key) or b"")
            if entry.type == SHADOW:
                ancestor_token_view = tree.store.create_scope(entry.namespace or ROOT_ID).view("token/")
                tx.for_view(ancestor_token_view).delete(build_link_key(key, components.namespace))
        tx.delete("token/id/" + key)
    return len(keys)
