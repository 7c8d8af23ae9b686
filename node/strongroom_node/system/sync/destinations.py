"""`sys/sync/destinations`: create, read, list and delete the secret stores that secrets are synced to."""

import re
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from strongroom_node.sdk.concurrency.pacing import SLICE_RECORDS, iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import AnyValue, Bool, Field, KeyValue, Placeholder, StringList, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, allow_in_namespaces
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.sync.client import OWNER_TAG, VAULT_TAG, create_client
from strongroom_node.sync.copies import check_template, select_template
from strongroom_node.sync.destination_types import DESTINATION_TYPES, DestinationType
from strongroom_node.sync.network import parse_networks
from strongroom_node.sync.records import SECRET_PATH, Destination
from strongroom_node.sync.store import SyncStore
from strongroom_node.system.kv_tools.location import load_caller
from strongroom_node.system.sync.task import compute_owner_tag, wait_for_sync_task
from strongroom_storage.transaction import Transaction

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

DESTINATIONS_MAX: Final = 200
"""Maximum number of destinations per namespace.

A KV write queues its secret for all destinations in one transaction, which takes at most 20 ms at this limit.
"""
ASSOCIATIONS_CHECKED_MAX: Final = 256
"""Deleting a destination with more associations than this needs `purge`, even if all of them are being removed."""

NAME_FIELD: Final = Text("Name of the destination.", max_length=128)
_NAME: Final = re.compile(r"\w([\w.-]*\w)?", re.ASCII)
_MASK: Final = "*****"
_RESERVED_TAGS: Final = frozenset({"", VAULT_TAG, OWNER_TAG})

_OPTIONS: Final[Mapping[str, Field]] = {
    "secret_name_template": Text("Template for the names of secrets at the destination.", max_length=4096),
    "granularity": Text(
        "secret-path syncs a secret as one JSON value, secret-key each key separately.",
        options=("secret-path", "secret-key"),
    ),
    "custom_tags": KeyValue("Tags of the remote secrets. On a PATCH, they are added to the existing ones."),
    "tags_to_remove": StringList("Keys to remove from custom_tags."),
    "purge": Bool("On deletion: first delete all associations and their remote secrets.", query=True),
    "force_delete": Bool("On deletion: delete all associations, and leave their remote secrets.", query=True),
}
_RESPONSE: Final[Mapping[str, Field]] = {
    "name": NAME_FIELD,
    "type": Text("Type of the destination."),
    "connection_details": AnyValue("The cloud provider's settings, with credentials masked."),
    "options": AnyValue("secret_name_template, granularity_level and custom_tags."),
}


def require_destination(store: SyncStore, destination_key: str, tx: Transaction | None = None) -> Destination:
    """Return a destination. Raises NotFound."""
    destination = store.get_destination(destination_key, tx)
    if destination is None:
        raise NotFound(f"the sync destination {destination_key} does not exist")
    return destination


def require_not_being_deleted(destination: Destination) -> None:
    """Raise BadRequest if a destination is being deleted."""
    if destination.purged_at:  # the time at which the deletion was requested
        raise BadRequest(f"the sync destination {destination.key} is being deleted")


def _describe_destination(destination: Destination) -> dict[str, Any]:
    fields = DESTINATION_TYPES[destination.type].fields
    details = {name: _MASK if fields[name].secret else value for name, value in destination.settings.items()}
    if "allowed_ports" in details:
        details["allowed_ports"] = [int(port) for port in details["allowed_ports"]]
    options = {
        "secret_name_template": select_template(destination),
        "granularity_level": destination.granularity,
        "custom_tags": destination.tags,
    }
    data = {"name": destination.name, "type": destination.type, "connection_details": details, "options": options}
    if destination.purged_at:
        data["purge_initiated_at"] = format_rfc3339(destination.purged_at)
    return data


async def list_destinations_by_type(engine: SystemEngine, _request: Request) -> Response | None:
    """List the types that have destinations, with their names."""
    keys, names = engine.components.sync.list_destinations(), dict[str, list[str]]()
    for destination_key in keys:
        type_name, _, name = destination_key.partition("/")
        names.setdefault(f"{type_name}/", []).append(name)
    return (
        Response(data={"keys": list(names), "key_info": names, "total_destinations": len(keys)})
        if keys
        else listing([])
    )


async def list_destinations_of_type(
    destination_type: DestinationType, engine: SystemEngine, _request: Request
) -> Response | None:
    """List the destinations of one type."""
    names = engine.components.sync.view.list_page(f"destinations/{destination_type.name}")
    return Response(data={"keys": names, "total_destinations": len(names)}) if names else listing([])


def destination_exists(destination_type: DestinationType, engine: SystemEngine, request: Request) -> bool:
    """Return whether the destination exists, which makes a write an update."""
    return engine.components.sync.get_destination(f"{destination_type.name}/{request.get('name')}") is not None


async def read_destination(destination_type: DestinationType, engine: SystemEngine, request: Request) -> Response:
    """Return a destination without its credentials."""
    destination = engine.components.sync.get_destination(f"{destination_type.name}/{request.get('name')}")
    if destination is None:
        raise NotFound
    return Response(data=_describe_destination(destination))


def _apply_fields(
    destination_type: DestinationType, before: Destination, fields: Mapping[str, Any], *, is_patch: bool
) -> Destination:
    """Return the destination with the request's fields. Omitted fields keep their values. Raises BadRequest."""
    names = [name for name, field in destination_type.fields.items() if not isinstance(field, Placeholder)]
    settings = before.settings | {name: fields[name] for name in names if fields.get(name, _MASK) != _MASK}
    tags = before.tags | fields.get("custom_tags", {}) if is_patch else fields.get("custom_tags", before.tags)
    removed_tags = set(fields.get("tags_to_remove", ()))
    after = replace(
        before,
        settings={name: value for name, value in settings.items() if value},
        template=fields.get("secret_name_template", before.template),
        granularity=fields.get("granularity", before.granularity) or SECRET_PATH,
        tags={tag: value for tag, value in tags.items() if tag not in removed_tags},
    )
    if len(after.tags) > destination_type.tags_max - 2:
        raise BadRequest(
            f"custom_tags: {destination_type.title} allows {destination_type.tags_max} tags, of which two are built in"
        )
    if _RESERVED_TAGS.intersection(tag.lower() for tag in after.tags):
        raise BadRequest(f'custom_tags: a key must not be empty, "{VAULT_TAG}" or "{OWNER_TAG}"')
    parse_networks(after.settings)
    check_template(after)
    return after


async def _resolve_location(engine: SystemEngine, destination: Destination) -> str:
    """Validate a destination's settings, and return where its secrets are. Raises BadRequest."""
    client = await create_client(destination, compute_owner_tag(engine, destination.key), engine.system)
    await client.close()
    return client.location


async def _require_readable_secrets(engine: SystemEngine, request: Request, destination_key: str) -> None:
    """Raise PermissionDenied unless the caller may read each of a destination's secrets.

    This includes secrets that are being removed, because a removal may first retry creating the remote secret, which
    sends the secret's value to the destination.
    """
    components = engine.components
    caller = await load_caller(components, request)
    trashed = {entry.mount.accessor: entry.mount for entry in components.mounts.trash.list_entries()}
    after = ""
    while secret_ids := components.sync.list_associations(destination_key, after, SLICE_RECORDS):
        async for secret_id in iter_time_sliced(secret_ids):
            association = components.sync.get_association(destination_key, secret_id)
            if association is None:
                continue
            mount = components.mounts.get_by_accessor(association.accessor) or trashed.get(association.accessor)
            mount_path = association.mount_path if mount is None else mount.path
            if not caller.is_allowed(Operation.READ, f"{mount_path}data/{association.path}"):
                raise caller.deny(
                    "this change may target a different account, so the token must be able to read every synced secret"
                )
        after = secret_ids[-1]


async def write_destination(
    destination_type: DestinationType, engine: SystemEngine, request: Request, *, is_patch: bool = False
) -> Response:
    """Create or update a destination, and start a resync so that new credentials and tags take effect.

    The resync queues all of the destination's associations in the background.
    """
    store, name = engine.components.sync, request.get("name")
    if not _NAME.fullmatch(name):
        raise BadRequest('a destination name must consist of letters, digits and "_", with "-" and "." allowed inside')
    destination_key = f"{destination_type.name}/{name}"
    before = require_destination(store, destination_key) if is_patch else store.get_destination(destination_key)
    after = _apply_fields(
        destination_type,
        before or Destination(type=destination_type.name, name=name),
        request.fields,
        is_patch=is_patch,
    )
    location, old_location = await _resolve_location(engine, after), ""
    if before is not None:
        with suppress(BadRequest):  # the node's environment may have changed, and this write may repair that
            old_location = await _resolve_location(engine, before)
        get_account = destination_type.get_account
        if not old_location or get_account(after.settings) != get_account(before.settings):
            await _require_readable_secrets(engine, request, destination_key)
    with store.view.transaction() as tx:
        current = store.get_destination(destination_key, tx)
        if (current and _strip_resync_state(current)) != (before and _strip_resync_state(before)):
            raise BadRequest(f"the sync destination {destination_key} was modified concurrently; check it and retry")
        if current is None and len(store.list_destinations(tx)) >= DESTINATIONS_MAX:
            raise BadRequest(f"a namespace can have at most {DESTINATIONS_MAX} sync destinations")
        if current is None or not store.list_associations(destination_key, limit=1, tx=tx):
            store.put_destination(tx, after)
        elif old_location not in {location, ""}:
            raise BadRequest(
                f"the destination has synced secrets in {old_location}; create a new destination for {location}"
            )
        else:
            store.start_resync(tx, after, is_forced=current.is_resync_forced)
    await tx.commit()
    return Response(data=_describe_destination(after))


def _strip_resync_state(destination: Destination) -> Destination:
    return replace(destination, resync_cursor=None, is_resync_forced=False)


async def delete_destination(
    destination_type: DestinationType, engine: SystemEngine, request: Request
) -> Response | None:
    """Delete a destination after the sync task has removed its associations. Return it if it still exists."""
    store, destination_key = engine.components.sync, f"{destination_type.name}/{request.get('name')}"
    keeps_remote_secrets = bool(request.get("force_delete", False))
    with store.view.transaction() as tx:
        destination = store.get_destination(destination_key, tx)
        if destination is None:
            return None
        if not (request.get("purge", False) or keeps_remote_secrets or destination.purged_at):
            _require_no_associations(store, tx, destination_key)
        if store.list_associations(destination_key, limit=1, tx=tx):
            keeps_remote_secrets = keeps_remote_secrets or destination.keeps_remote_secrets
            store.start_resync(
                tx, replace(destination, purged_at=engine.components.now(), keeps_remote_secrets=keeps_remote_secrets)
            )
        else:
            store.delete_destination(tx, destination_key)
    await tx.commit()
    await wait_for_sync_task(
        engine.components,
        lambda: store.get_destination(destination_key) is None,
        runs_while_paused=keeps_remote_secrets,
    )
    if (destination := store.get_destination(destination_key)) is None:
        await engine.sync_clients.evict(destination_key)
        return None
    warning = "the destination will be deleted after its remote secrets; read its associations for the status"
    return Response(data=_describe_destination(destination), warnings=[warning])


def _require_no_associations(store: SyncStore, tx: Transaction, destination_key: str) -> None:
    secret_ids = store.list_associations(destination_key, limit=ASSOCIATIONS_CHECKED_MAX + 1, tx=tx)
    associations = (store.get_association(destination_key, secret_id, tx) for secret_id in secret_ids)
    if len(secret_ids) > ASSOCIATIONS_CHECKED_MAX or any(
        association and not association.is_removed for association in associations
    ):
        raise BadRequest(
            "store cannot be deleted because it is still managing secrets; "
            "remove its associations, or set purge=true to delete them with their remote secrets"
        )


def _declare_paths(destination_type: DestinationType) -> tuple[Path, Path]:
    return (
        Path(
            f"sync/destinations/{destination_type.name}",
            list=partial(list_destinations_of_type, destination_type),
            reaches=Reach.OWN_OBJECTS,
            help=f"List the {destination_type.title} destinations.",
        ),
        Path(
            f"sync/destinations/{destination_type.name}/{{name}}",
            fields={"name": NAME_FIELD, **destination_type.fields, **_OPTIONS},
            title=f"{destination_type.title} destination",
            read=partial(read_destination, destination_type),
            update=partial(write_destination, destination_type),
            patch=partial(write_destination, destination_type, is_patch=True),
            delete=partial(delete_destination, destination_type),
            exists=partial(destination_exists, destination_type),
            response_fields=_RESPONSE,
            reaches=Reach.CHECKED_BY_HANDLER,
            keeps_omitted_fields=True,
            help=f"Manage a destination that syncs secrets to {destination_type.title}.",
        ),
    )


PATHS: Final = allow_in_namespaces(
    Path(
        "sync/destinations",
        list=list_destinations_by_type,
        reaches=Reach.OWN_OBJECTS,
        help="List the sync destinations by type.",
    ),
    *(path for destination_type in DESTINATION_TYPES.values() for path in _declare_paths(destination_type)),
)
