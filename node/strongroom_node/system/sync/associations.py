"""The associations below `sys/sync`: which KV v2 secrets are synced to which destinations, and their status."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.core.denied_objects import is_object_denied
from strongroom_node.engines.kv.catalog import is_kv_mount, is_versioned_mount
from strongroom_node.engines.kv.engine import METADATA, KVEngine
from strongroom_node.engines.kv.store import enable_sync_for_path
from strongroom_node.engines.kv.upgrade import finish_upgrade
from strongroom_node.sdk.errors import BadRequest, NotFound, TooManyRequests
from strongroom_node.sdk.fields import AnyValue, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, Where, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.sync.copies import plan_remote_secrets, select_template
from strongroom_node.sync.destination_types import DESTINATION_TYPES, DestinationType
from strongroom_node.sync.records import Association, SyncStatus
from strongroom_node.sync.store import RECOVERABLE_SUFFIX, SyncStore, build_secret_id
from strongroom_node.system.kv_tools.location import PATH_CHARACTERS_MAX, KVLocation, load_caller
from strongroom_node.system.self_service import deny_request
from strongroom_node.system.sync.delivery import read_current_version
from strongroom_node.system.sync.destinations import NAME_FIELD, require_destination, require_not_being_deleted
from strongroom_node.system.sync.task import wait_for_sync_task

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

ASSOCIATIONS_MAX: Final = 20_000
"""Maximum associations per destination. One response lists them all, in about 5 MB."""
PAGE_SIZE: Final = 128
"""Records that a listing reads before it yields to other requests."""

_SECRET_FIELDS: Final = {
    "mount": Text("Path of the KV v2 mount.", required=True, max_length=PATH_CHARACTERS_MAX),
    "secret_name": Text("Path of the secret in its mount.", required=True, max_length=PATH_CHARACTERS_MAX),
}
_RESPONSE: Final = {
    "associated_secrets": AnyValue("The status of each secret, or of each of its keys."),
    "store_name": NAME_FIELD,
    "store_type": Text("Type of the destination."),
}
_DESTINATIONS_RESPONSE: Final = {"associated_destinations": AnyValue("The status at each destination.")}


def _parse_secret_path(request: Request) -> tuple[str, str]:
    """Return the request's mount path, with a trailing slash, and the secret's path. Raises BadRequest."""
    mount, path = request.get("mount", "").strip("/"), request.get("secret_name", "").removeprefix("/")
    if not mount or not path:
        raise BadRequest("mount and secret_name are required")
    if not (mount + path).isprintable() or {"", ".", ".."}.intersection(f"{mount}/{path}".split("/")):
        raise BadRequest(
            "mount and secret_name must not contain control characters, or segments that are empty or dots"
        )
    return f"{mount}/", path


async def _iter_keys(store: SyncStore, prefix: str) -> AsyncIterator[str]:
    after = ""
    while keys := store.view.walk(prefix, after, PAGE_SIZE):
        for key in keys:
            yield key
        after = keys[-1]
        await asyncio.sleep(0)


def _describe_status(association: Association) -> dict[str, str]:
    status = {
        "sync_status": association.status.value,
        "updated_at": format_rfc3339(association.updated_at),
    }
    if not association.error:
        return status
    # Without `failed_action`, a client would retry a failed removal with `set`, which sends the secret again.
    return status | {"error": association.error, "failed_action": "remove" if association.is_removed else "set"}


def _get_mount_path(components: Components, association: Association) -> str:
    mount = components.mounts.get_by_accessor(association.accessor)
    return mount.path if mount else association.mount_path


def _describe_association(components: Components, association: Association) -> dict[str, dict[str, str]]:
    """Describe an association as Vault does: one entry for the secret, or one for each of its keys."""
    shared_fields = {
        "accessor": association.accessor,
        "mount": _get_mount_path(components, association).removesuffix("/"),
        "secret_name": association.path,
        **_describe_status(association),
    }
    entries = {}
    names = [(name, key) for name, key in association.remote_names.items() if not name.endswith(RECOVERABLE_SUFFIX)]
    for name, sub_key in names or [("", "")]:
        entry = shared_fields | ({"external_name": name} if name else {}) | ({"sub_key": sub_key} if sub_key else {})
        entries[f"{association.accessor}/{association.path}" + (f"/{sub_key}" if sub_key else "")] = entry
    return entries


def _build_response(destination_key: str, entries: dict[str, dict[str, str]], warnings: Iterable[str] = ()) -> Response:
    kind, _, name = destination_key.partition("/")
    data = {"associated_secrets": entries, "store_name": name, "store_type": kind}
    return Response(data=data, warnings=list(warnings))


async def read_associations(kind: DestinationType, engine: SystemEngine, request: Request) -> Response:
    """Return the associations of a destination, except those of secrets that the caller's policies deny."""
    authorizer = await engine.components.authorizers.load(request)
    store, destination_key = engine.components.sync, f"{kind.name}/{request.get('name')}"
    require_destination(store, destination_key)
    entries: dict[str, dict[str, str]] = {}
    async for secret_id in _iter_keys(store, f"associations/{destination_key}"):
        association = store.get_association(destination_key, secret_id)
        if association is None:
            continue
        if not _is_denied(authorizer, _get_mount_path(engine.components, association), association.path):
            entries |= _describe_association(engine.components, association)
    return _build_response(destination_key, entries)


def _is_denied(authorizer: Authorizer, mount_path: str, path: str) -> bool:
    return is_object_denied(authorizer, f"{mount_path}data/{path}")


async def _parse_undenied_secret_path(components: Components, request: Request) -> tuple[str, str]:
    """Return the mount path and the name of the request's secret. Raises PolicyDenied if a `deny` covers it."""
    mount_path, path = _parse_secret_path(request)
    if _is_denied(await components.authorizers.load(request), mount_path, path):
        raise deny_request(request)
    return mount_path, path


async def _resolve_readable_secret(components: Components, request: Request) -> KVLocation:
    """Resolve the request's secret. The policy check comes first, so that other errors reveal nothing."""
    mount_path, path = _parse_secret_path(request)
    caller = await load_caller(components, request)
    if not caller.is_allowed(Operation.READ, f"{mount_path}data/{path}"):
        raise caller.deny(f"the token lacks permission to read the secret {path} in the mount {mount_path}")
    mount = components.mounts.get(mount_path)
    engine = components.router.get_route(mount).engine if mount is not None and is_kv_mount(mount) else None
    if not isinstance(engine, KVEngine) or not is_versioned_mount(engine.mount):
        raise BadRequest(f"{mount_path} is not a KV v2 mount")
    if not engine.is_upgraded:
        await finish_upgrade(engine)
    location = KVLocation(engine, path)
    location.validate_name_length(path)
    if not engine.view.get_modify_index(METADATA + path):
        raise BadRequest(f"the secret {location.path} does not exist")
    return location


def _require_capacity(store: SyncStore, destination_key: str) -> None:
    if store.view.count(f"associations/{destination_key}") >= ASSOCIATIONS_MAX:
        raise BadRequest(f"a destination can have at most {ASSOCIATIONS_MAX} associations")
    capacity = store.get_config().queue_capacity
    may_be_full = len(store.list_destinations()) * ASSOCIATIONS_MAX >= capacity  # counting a long queue is slow
    if may_be_full and store.view.count("queue") >= capacity:
        raise TooManyRequests(f"the sync queue has reached its queue_capacity of {capacity}; retry later")


async def set_association(kind: DestinationType, engine: SystemEngine, request: Request) -> Response:
    """Associate a secret with a destination. The caller must be allowed to read the secret.

    If the association exists, the secret is synced again with the destination's current name template.
    """
    components, store, destination_key = engine.components, engine.components.sync, f"{kind.name}/{request.get('name')}"
    location = await _resolve_readable_secret(components, request)
    destination, mount = require_destination(store, destination_key), location.engine.mount
    secret_id = build_secret_id(mount.accessor, location.name)
    if store.get_association(destination_key, secret_id) is None:
        _require_capacity(store, destination_key)
    template_values = {
        "mount_path": mount.path,
        "template": select_template(destination),
        "granularity": destination.granularity,
    }
    association = Association(
        accessor=mount.accessor,
        path=location.name,
        mount_path=template_values["mount_path"],
        template=template_values["template"],
        granularity=template_values["granularity"],
    )
    body, _ = read_current_version(location.engine, location.name)
    remote_secrets = (
        await engine.system.run_blocking(plan_remote_secrets, destination, association, components.namespace, body)
        if body
        else {}
    )
    with store.view.transaction() as tx:
        components.mounts.require_mounted(mount, location.path)
        require_not_being_deleted(require_destination(store, destination_key, tx))
        association = store.get_association(destination_key, secret_id, tx) or association
        for name in remote_secrets:
            store.claim_name(tx, destination_key, name, secret_id)
        remote_names = association.remote_names | {name: secret.key for name, secret in remote_secrets.items()}
        store.put_association(
            tx,
            destination_key,
            secret_id,
            replace(association, **template_values, remote_names=remote_names, is_removed=False),
        )
        store.enqueue(tx, destination_key, secret_id, is_forced=True)
        enable_sync_for_path(tx.for_view(location.engine.view), location.name)
    await tx.commit()
    return await _wait_for_sync_result(components, destination_key, secret_id, association)


async def remove_association(kind: DestinationType, engine: SystemEngine, request: Request) -> Response:
    """Delete an association and its remote secrets. It is not an error if there is none."""
    components, store, destination_key = engine.components, engine.components.sync, f"{kind.name}/{request.get('name')}"
    mount_path, path = await _parse_undenied_secret_path(components, request)
    require_destination(store, destination_key)
    trashed_mounts = (entry.mount for entry in components.mounts.trash.list_entries())
    for mount in (components.mounts.get(mount_path), *(mount for mount in trashed_mounts if mount.path == mount_path)):
        if mount is None:
            continue
        secret_id = build_secret_id(mount.accessor, path)
        with store.view.transaction() as tx:
            if (association := store.get_association(destination_key, secret_id, tx)) is None:
                continue
            store.put_association(tx, destination_key, secret_id, replace(association, is_removed=True))
            store.enqueue(tx, destination_key, secret_id)
        await tx.commit()
        return await _wait_for_sync_result(components, destination_key, secret_id, association)
    return _build_response(destination_key, {})


async def _wait_for_sync_result(
    components: Components, destination_key: str, secret_id: str, before: Association
) -> Response:
    """Wait briefly for the change to be synced, because Vault's clients expect the outcome in the response."""

    def get_current() -> Association:
        removed_association = replace(before, status=SyncStatus.UNSYNCED, error="", updated_at=components.now())
        return components.sync.get_association(destination_key, secret_id) or removed_association

    await wait_for_sync_task(components, lambda: get_current().status is not SyncStatus.PENDING)
    association = get_current()
    warnings = [association.error] if association.error else []
    if association.status is SyncStatus.PENDING and components.sync.get_config().disabled:
        warnings.append('sync is disabled in sys/sync/config; the change stays queued until "sync resume"')
    if association.status is SyncStatus.PENDING and components.takeover_hold.is_on_hold():
        warnings.append("this cluster is on hold; the change stays queued until `operator activate`")
    return _build_response(destination_key, _describe_association(components, association), warnings)


async def list_secrets(engine: SystemEngine, request: Request) -> Response | None:
    """List the secrets that have an association, except those that the caller's policies deny."""
    authorizer = await engine.components.authorizers.load(request)
    store, total = engine.components.sync, 0
    mount_paths = {mount.accessor: mount.path for mount in engine.components.mounts.all().values()}
    key_info: dict[str, Any] = {}
    async for secret_id in _iter_keys(store, "secrets"):
        secret, mount_path = store.get_secret(secret_id), mount_paths.get(secret_id.partition("/")[0])
        if secret is not None and mount_path is not None and not _is_denied(authorizer, mount_path, secret.path):
            key_info[mount_path + secret.path] = [{"mount": mount_path, "secret_path": secret.path}]
            total += len(secret.destinations)
    totals = {"total_associations": total, "total_secrets": len(key_info)}
    return Response(data={"keys": sorted(key_info), "key_info": key_info, **totals}) if key_info else listing([])


async def read_secret_destinations(engine: SystemEngine, request: Request) -> Response:
    """Return the status of one secret at each of its destinations."""
    store, (mount_path, path) = engine.components.sync, await _parse_undenied_secret_path(engine.components, request)
    if (mount := engine.components.mounts.get(mount_path)) is None:
        raise NotFound
    secret_id, entries = build_secret_id(mount.accessor, path), {}
    secret = store.get_secret(secret_id)
    for destination_key in secret.destinations if secret else ():
        if (association := store.get_association(destination_key, secret_id)) is not None:
            kind, _, name = destination_key.partition("/")
            entries[destination_key] = {"type": kind, "name": name, **_describe_status(association)}
    return Response(data={"associated_destinations": entries})


def _declare_paths(kind: DestinationType) -> tuple[Path, ...]:
    base, fields = f"sync/destinations/{kind.name}/{{name}}/associations", {"name": NAME_FIELD, **_SECRET_FIELDS}
    return (
        Path(
            base,
            fields={"name": NAME_FIELD},
            read=partial(read_associations, kind),
            response_fields=_RESPONSE,
            reaches=Reach.CHECKED_BY_HANDLER,
            help="Read the status of a destination's secrets.",
            title="Synced secrets",
        ),
        Path(
            f"{base}/set",
            fields=fields,
            update=partial(set_association, kind),
            response_fields=_RESPONSE,
            where=Where.ACTIVE,
            reaches=Reach.CHECKED_BY_HANDLER,
            help="Sync a secret to a destination.",
            description="The caller also needs `read` on the secret's data.",
            title="Sync a secret",
        ),
        Path(
            f"{base}/remove",
            fields=fields,
            update=partial(remove_association, kind),
            response_fields=_RESPONSE,
            where=Where.ACTIVE,
            reaches=Reach.CHECKED_BY_HANDLER,
            help="Stop syncing a secret, and delete it from the destination.",
            title="Stop syncing a secret",
            button="Stop syncing",
        ),
    )


PATHS: Final = allow_in_namespaces(
    *(path for kind in DESTINATION_TYPES.values() for path in _declare_paths(kind)),
    Path(
        "sync/associations",
        list=list_secrets,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="List the secrets that are synced.",
    ),
    Path(
        "sync/associations/destinations",
        fields={name: Text(field.description, query=True) for name, field in _SECRET_FIELDS.items()},
        read=read_secret_destinations,
        response_fields=_DESTINATIONS_RESPONSE,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Read the destinations of a secret whose mount path may contain slashes.",
    ),
    Path(
        "sync/associations/{mount}/{secret_name+}",
        usage_omits_path_params=True,
        fields=_SECRET_FIELDS,
        read=read_secret_destinations,
        response_fields=_DESTINATIONS_RESPONSE,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Read the destinations of a secret.",
    ),
)
