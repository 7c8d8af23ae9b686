"""Keep the operator who restores a snapshot from being locked out, without granting anything that they lack now.

The snapshot may have no usable administrator: its root token was revoked, and the operator's account is younger.
"""

from typing import Final

from msgspec.structs import replace

from strongroom_node.core.components import Components
from strongroom_node.restore.tokens import replace_token
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

DETACHED_TOKEN_TTL_SECONDS: Final = 24 * 3600.0
"""The lifetime of a token that has lost its parent, its entity or its groups, whose changes no longer end it."""

EXACT_FLAG: Final = "-exact (in the API, ?exact=true)"

_LOCKOUT_MESSAGE: Final = (
    "the snapshot was not restored, because your token could not undo the restore: the snapshot's policies or groups do"
    " not permit it. Use a service token with the root policy or with a new policy, or restore with"
    f" {EXACT_FLAG}, which also revives the credentials that were revoked since"
)


async def keep_caller(restored: Components, current: Components, request: Request) -> list[str]:
    """Make the request's token able to restore a snapshot again, and return warnings. Raises BadRequest."""
    entry = request.inline_entry or current.tokens.lookup(request.token)
    if entry is None:  # it was revoked or used up meanwhile
        return []
    is_service_token = entry.type != "batch"
    if is_service_token and restored.tokens.lookup(request.token) is None and _can_import(restored, entry):
        _import_token(restored, entry)
    if await _may_restore(restored, request):
        return []
    names = tuple(sorted({*entry.policies, *(current.acl_resolver.get_identity_policies(entry) or ())}))
    warnings = _copy_missing_policies(restored, current, names)
    if is_service_token and not await _may_restore(restored, request):
        warnings.append(_detach_token(restored, replace(entry, policies=names)))
    if not await _may_restore(restored, request):
        raise BadRequest(_LOCKOUT_MESSAGE)
    return warnings


def _can_import(restored: Components, entry: TokenEntry) -> bool:
    """Return whether the restored state has the token's parent and auth method, which can revoke it."""
    has_parent = not entry.parent or restored.tokens.lookup_key(entry.parent) is not None
    return has_parent and entry.path.startswith(tuple(restored.mounts.all()))


def _import_token(restored: Components, entry: TokenEntry) -> None:
    with restored.tokens.view.transaction() as tx:
        internal = restored.tokens.tombstones.add_exemptions(tx, entry)  # it is younger than any of the snapshot's
        restored.tokens.import_in_transaction(tx, replace(entry, internal=internal))


async def _may_restore(restored: Components, request: Request) -> bool:
    entry = request.inline_entry or restored.tokens.lookup(request.token)
    if entry is None or (identity_policies := restored.acl_resolver.get_identity_policies(entry)) is None:
        return False
    authorizer = await restored.authorizers.load_for_token(entry, identity_policies)
    return (await authorizer.load_decision(Operation.UPDATE, request.path, request.data)).is_granted


def _copy_missing_policies(restored: Components, current: Components, names: tuple[str, ...]) -> list[str]:
    copied_names = []
    for name in names:
        if not restored.policies.exists(name) and (policy := current.policies.read(name)) is not None:
            with restored.tokens.view.transaction() as tx:
                restored.policies.put_in_transaction(tx, name, policy.text, policy.settings, policy.version)
            copied_names.append(name)
    return [f"Your policies that the snapshot lacks were kept: {', '.join(copied_names)}."] if copied_names else []


def _detach_token(restored: Components, entry: TokenEntry) -> str:
    """Store a token as an orphan that expires soon, without its entity if that rejects it. Return a warning."""
    if restored.acl_resolver.get_identity_policies(entry) is None:
        entry = replace(entry, entity_id="", entity_generation=0)
    deadline = restored.now() + DETACHED_TOKEN_TTL_SECONDS
    expire_time = min(entry.expire_time or deadline, deadline)
    entry = replace(entry, parent="", renewable=False, expire_time=expire_time, due=expire_time)
    if (stored := restored.tokens.get_stored(entry.key)) is None:
        _import_token(restored, entry)
    else:
        replace_token(restored, stored, entry)
    return (
        "The snapshot does not grant your access, so your token keeps its policies until"
        f" {format_rfc3339(int(expire_time))}. Before then, make sure that you can log in again."
    )
