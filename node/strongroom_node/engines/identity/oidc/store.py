"""The record types under `oidc/`, and the referential integrity checks between them."""

from collections.abc import Iterable
from operator import attrgetter
from typing import Any, Final

from strongroom_node.engines.identity.oidc.records import (
    WILDCARD,
    Assignment,
    Config,
    NamedKey,
    OIDCClient,
    OIDCProvider,
    Role,
    Scope,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

DEFAULT: Final = "default"
"""Name of the built-in key, which is generated on first use, and of the built-in provider that allows all clients."""
ALLOW_ALL: Final = "allow_all"
"""The built-in assignment that includes every entity."""
OPENID: Final = "openid"
"""The scope that marks a request as an OIDC authentication request. It has no claims of its own."""

ROTATION_INDEX: Final = "due/"
"""`due/<seconds, 16 hexadecimal digits>/<name>`: the time-ordered index of automatic key rotations."""
CLIENT_IDS: Final = "client-id/"
"""Index from client ID to client name."""


def check_and_index_key(tx: Transaction, name: str, before: NamedKey | None, after: NamedKey | None) -> None:
    """Update a key's entry in the rotation index. Raise BadRequest if the change would break a role or client."""
    if after is None:
        if name == DEFAULT:
            raise BadRequest(f'deletion of key "{name}" not allowed')
        for kind, referrers in find_key_references(tx, name).items():
            _require_unreferenced("key", name, kind, referrers)
    elif before is not None and after.verification_ttl < before.verification_ttl:
        for kind, ttls in find_key_references(tx, name).items():
            if any(ttl > after.verification_ttl for ttl in ttls.values()):
                raise BadRequest(
                    f'unable to update key "{name}" because it is referenced by {kind} whose token TTL is longer than '
                    f"{after.verification_ttl} seconds"
                )
    if before is not None:
        tx.delete(_build_rotation_index_key(before.next_rotation_time, name))
    if after is not None:
        tx.put(_build_rotation_index_key(after.next_rotation_time, name), b"")


def _build_rotation_index_key(due_at: int, name: str) -> str:
    return f"{ROTATION_INDEX}{due_at:016x}/{name}"


def find_key_references(tx: Transaction, name: str) -> dict[str, dict[str, int]]:
    """Return the `roles` and `clients` that use a key, each by name with its token TTL in seconds."""
    roles, clients = ROLES.all(tx), CLIENTS.all(tx)
    return {
        "roles": {role: role_record.ttl for role, role_record in roles.items() if role_record.key == name},
        "clients": {client_name: client.id_token_ttl for client_name, client in clients.items() if client.key == name},
    }


def _require_unreferenced(kind: str, name: str, referrer_kind: str, referrers: Iterable[str]) -> None:
    if referrers := sorted(referrers):
        raise BadRequest(
            f'unable to delete {kind} "{name}" because it is currently referenced by these {referrer_kind}: '
            f"{', '.join(referrers)}"
        )


def _check_role(tx: Transaction, _name: str, _before: Role | None, after: Role | None) -> None:
    if after is None:
        return
    key = KEYS.get(tx, after.key)
    if key is None:
        raise BadRequest(f'cannot find key "{after.key[:100]}"')
    if after.ttl > key.verification_ttl:
        raise BadRequest("a role's token ttl cannot be longer than the verification_ttl of the key it references")


def _reject_deleting_used_scope(tx: Transaction, name: str, _before: Scope | None, after: Scope | None) -> None:
    if after is None:
        referrers = (referrer for referrer, provider in PROVIDERS.all(tx).items() if name in provider.scopes_supported)
        _require_unreferenced("scope", name, "providers", referrers)


def _check_assignment_change(tx: Transaction, name: str, _before: Assignment | None, after: Assignment | None) -> None:
    if name == ALLOW_ALL:
        raise BadRequest(f'{"deletion" if after is None else "modification"} of assignment "{name}" not allowed')
    if after is None:
        referrers = (referrer for referrer, client in CLIENTS.all(tx).items() if name in client.assignments)
        _require_unreferenced("assignment", name, "clients", referrers)


def _check_and_index_client(tx: Transaction, name: str, before: OIDCClient | None, after: OIDCClient | None) -> None:
    """Update the client ID index. Raise BadRequest for an unknown assignment or key, or too long an ID token TTL."""
    if after is None:
        if before is not None:
            tx.delete(CLIENT_IDS + before.client_id)
        return
    for assignment_name in after.assignments:
        if ASSIGNMENTS.get(tx, assignment_name) is None:
            raise BadRequest(f'assignment "{assignment_name[:100]}" does not exist')
    key = KEYS.get(tx, after.key)
    if key is None:
        raise BadRequest(f'key "{after.key[:100]}" does not exist')
    if after.id_token_ttl > key.verification_ttl:
        raise BadRequest("a client's id_token_ttl cannot be greater than the verification_ttl of the key it references")
    tx.put(CLIENT_IDS + after.client_id, name.encode())


def _check_provider(tx: Transaction, name: str, _before: OIDCProvider | None, after: OIDCProvider | None) -> None:
    """Raise BadRequest if a provider lists an unknown scope, or if the default provider would be deleted."""
    if after is None:
        if name == DEFAULT:
            raise BadRequest(f'deletion of OIDC provider "{name}" not allowed')
        return
    for scope_name in after.scopes_supported:
        if scope_name == OPENID or SCOPES.get(tx, scope_name) is None:
            raise BadRequest(f'scope "{scope_name[:100]}" does not exist')


async def cache_referrers(view: StorageView) -> None:
    """Decrypt the roles, clients and providers in time slices, which is most of the cost of a reference check."""
    await ROLES.load_all(view)
    await CLIENTS.load_all(view)
    await PROVIDERS.load_all(view)


class ReferencedRecords[T](Records[T]):
    """Records whose deletion searches all referrers in its transaction."""

    async def delete(self, engine: Any, request: Request) -> Response | None:
        """Delete the record that a request names, unless it is in use."""
        await cache_referrers(engine.store.oidc)
        return await super().delete(engine, request)


RECORD_OPTIONS: Final[dict[str, Any]] = {"key": str, "view": attrgetter("store.oidc")}
"""Shared `Records` options: any name is valid, and records are in the identity store rather than in the mount."""

CONFIG: Final = Records("config", Config, built_in={"": Config()}, **RECORD_OPTIONS)
KEYS: Final = ReferencedRecords("key/", NamedKey, on_change=check_and_index_key, **RECORD_OPTIONS)
ROLES: Final = Records("role/", Role, on_change=_check_role, **RECORD_OPTIONS)
SCOPES: Final = ReferencedRecords("scope/", Scope, on_change=_reject_deleting_used_scope, **RECORD_OPTIONS)
ASSIGNMENTS: Final = ReferencedRecords(
    "assignment/",
    Assignment,
    built_in={ALLOW_ALL: Assignment(entity_ids=(WILDCARD,), group_ids=(WILDCARD,))},
    on_change=_check_assignment_change,
    **RECORD_OPTIONS,
)
CLIENTS: Final = Records("client/", OIDCClient, on_change=_check_and_index_client, **RECORD_OPTIONS)
PROVIDERS: Final = Records(
    "provider/",
    OIDCProvider,
    built_in={DEFAULT: OIDCProvider(allowed_client_ids=(WILDCARD,))},
    on_change=_check_provider,
    **RECORD_OPTIONS,
)
