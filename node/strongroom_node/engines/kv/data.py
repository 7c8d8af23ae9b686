"""Version 2: reading, writing, patching and deleting the data of a secret."""

from typing import Any

import msgspec

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.author import Author, identify_author
from strongroom_node.engines.kv.body import extract_v2_body, validate_secret_json
from strongroom_node.engines.kv.engine import (
    VERSIONS,
    KVEngine,
    build_data_key,
    build_v2_record_key,
    list_written_keys,
    new_secret,
    rebuild_empty_response,
    require_read_path,
    require_write_path,
    secret_exists,
)
from strongroom_node.engines.kv.events import emit_secret_change
from strongroom_node.engines.kv.merge_patch import merge_patch
from strongroom_node.engines.kv.record import Config, SecretMetadata, SecretVersion
from strongroom_node.engines.kv.store import load_config, load_secret, store_secret
from strongroom_node.engines.kv.trash import is_in_trash
from strongroom_node.engines.kv.upgrade import require_upgraded
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, FieldInvalid, Int, Map, Text
from strongroom_node.sdk.internal.misspelled_fields import UNKNOWN_FIELDS_CHECKED_MAX
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import WRITES, DeletedKind, DeletedTarget, Request
from strongroom_node.sdk.response import Response, build_not_found_response
from strongroom_node.spelling import find_intended_name
from strongroom_storage.transaction import Transaction

_CAS = Int()


def resolve_requested_version(engine: KVEngine, request: Request) -> tuple[SecretMetadata, int, SecretVersion]:
    """Return the secret and version that a read requests. Raises NotFound.

    Without a positive version number, the latest version is selected.
    """
    path = require_read_path(request)
    secret = engine.get_secret(path)
    if secret is None:
        if is_in_trash(engine, path):
            request.deleted_target = DeletedTarget(DeletedKind.SECRET)
        raise NotFound
    version_number: int = request.fields.get("version", 0)
    if version_number <= 0:
        version_number = secret.current_version
    version = secret.get_version(version_number)
    if version is None:
        raise NotFound
    return secret, version_number, version


def load_version_data(engine: KVEngine, secret: SecretMetadata, version_number: int) -> bytes:
    """Return the JSON of a readable version. Raises NotFound if the version was trimmed in the meantime."""
    body = engine.view.get(build_data_key(secret, version_number))
    if body is None:
        raise NotFound
    return body


async def read(engine: KVEngine, request: Request) -> Response | None:
    """Return a version's data and metadata, or only the metadata if the version is deleted or destroyed."""
    secret, version_number, version = resolve_requested_version(engine, request)
    metadata = secret.describe_version(version_number, version)
    if version.destroyed or (version.deletion_time and version.is_deleted(engine.now())):
        request.deleted_target = DeletedTarget(DeletedKind.VERSION)
        return build_not_found_response(data={"data": None, "metadata": metadata})
    data = {"data": msgspec.Raw(load_version_data(engine, secret, version_number)), "metadata": metadata}
    return Response(data=data, source=secret if version_number == secret.current_version else None)


def parse_cas(request: Request) -> int | None:
    """Return the check-and-set version of the request, or None. Raises BadRequest."""
    options: dict[str, Any] | None = request.fields.get("options")
    if not options or "cas" not in options:
        if options or len(request.data) > 1:
            _reject_misplaced_cas(request, options or {})
        return None
    try:
        cas: int = _CAS.coerce(options["cas"])
    except FieldInvalid as error:
        raise BadRequest("error parsing check-and-set parameter") from error
    return cas


def _reject_misplaced_cas(request: Request, options: dict[str, Any]) -> None:
    """Raise BadRequest if a request without `options.cas` has tried to set it, because it would overwrite any version.

    Terraform always sends `cas` beside `options`, and other clients send 0 for a `cas` that is not set.
    """
    misplaced = [name for name, value in options.items() if value is not None]
    if request.data.get("options") is None:
        misplaced = [name for name, value in request.data.items() if value and value != "0"]
    for name in misplaced[:UNKNOWN_FIELDS_CHECKED_MAX]:
        if find_intended_name(name, ("cas",) if options else ("cas", "options")):
            raise BadRequest(f'"{name}" has no effect here: for check-and-set, send "options": {{"cas": VERSION}}')


def check_cas(config: Config, secret: SecretMetadata | None, cas: int | None) -> None:
    """Raise BadRequest if check-and-set is required but missing, or does not match the current version."""
    if cas is None:
        if config.cas_required or (secret is not None and secret.cas_required):
            raise BadRequest("check-and-set parameter required for this call")
    elif cas != (0 if secret is None else secret.current_version):
        raise BadRequest("check-and-set parameter did not match the current version")


def add_and_trim_versions(
    engine: KVEngine,
    tx: Transaction,
    path: str,
    config: Config,
    secret: SecretMetadata | None,
    body: bytes,
    author: Author,
    origin: tuple[int, int] | None = None,
    operation: str = "data-write",
) -> SecretMetadata:
    """Write a new version, and delete the versions that exceed `max_versions`.

    Only `undo.py` passes `origin`: the number and creation time of the version that first had the restored data.
    """
    if len(body) > engine.entry_bytes_max and origin is None:  # an undo restores what was accepted before
        raise engine.build_size_error(body)
    now = engine.now()
    updated_secret, trimmed_versions = record.add_version(config, secret or new_secret(now), now, author, origin)
    erased_keys = [build_data_key(updated_secret, version_number) for version_number in trimmed_versions]
    bodies = ((updated_secret.current_version, body),)
    store_secret(
        engine,
        tx,
        path,
        updated_secret,
        bodies=bodies,
        erased_keys=erased_keys,
        config=config,
        operation=operation,
        may_expire=updated_secret.versions[-1].deletion_time > 0,
    )
    if erased_keys and engine.system.events.is_enabled:
        emit_secret_change(engine, tx, "trim", path, updated_secret, trimmed_versions)
    return updated_secret


def _describe_latest_version(secret: SecretMetadata) -> dict[str, Any]:
    return secret.describe_version(secret.current_version, secret.versions[-1])


async def write(engine: KVEngine, request: Request) -> Response | None:
    """Add a version. Raises BadRequest if check-and-set fails."""
    path, body, cas = require_write_path(request), extract_v2_body(request), parse_cas(request)
    with engine.view.transaction() as tx:
        config, secret = load_config(tx), load_secret(tx, path)
        check_cas(config, secret, cas)
        secret = add_and_trim_versions(engine, tx, path, config, secret, body, identify_author(request))
    await tx.commit()
    return Response(data=_describe_latest_version(secret))


async def patch(engine: KVEngine, request: Request) -> Response | None:
    """Add a version by applying a merge patch to the latest one. Raises NotFound if there is nothing to patch."""
    path = require_write_path(request)
    patch_body = extract_v2_body(request)
    cas = parse_cas(request)
    now = engine.now()
    with engine.view.transaction() as tx:
        config, secret = load_config(tx), load_secret(tx, path)
        if secret is None or not secret.versions:
            raise NotFound
        if secret.versions[-1].is_deleted_or_destroyed(now):
            return build_not_found_response(data=_describe_latest_version(secret))
        check_cas(config, secret, cas)
        current_body = tx.get(build_data_key(secret, secret.current_version))
        if current_body is None:
            raise NotFound
        body = validate_secret_json(merge_patch(current_body, patch_body))
        author = identify_author(request)
        secret = add_and_trim_versions(engine, tx, path, config, secret, body, author, operation="data-patch")
    await tx.commit()
    return Response(data=_describe_latest_version(secret))


async def delete(engine: KVEngine, request: Request) -> Response | None:
    """Soft-delete the latest version."""
    path, now = request.fields["path"], engine.now()
    if path.endswith("/"):
        return None
    with engine.view.transaction() as tx:
        secret = load_secret(tx, path)
        if secret is not None:
            updated_secret = record.delete_versions(secret, {secret.current_version}, now, identify_author(request))
            if updated_secret is not secret:
                store_secret(engine, tx, path, updated_secret, operation="data-delete")
    await tx.commit()
    return None


async def rebuild_response(engine: KVEngine, request: Request) -> Response | None:
    """Rebuild the response to a committed write from the current state of the version it added. Raises NotFound."""
    await rebuild_empty_response(engine, request)  # raises NotFound if the written keys belong to another write
    if request.operation not in WRITES:
        return None
    secret = engine.get_secret(request.fields["path"])
    if secret is None:
        raise NotFound
    prefix = f"{VERSIONS}{secret.id}/"
    numbers = [int(key.removeprefix(prefix)) for key in list_written_keys(engine, request) if key.startswith(prefix)]
    version = secret.get_version(max(numbers, default=0))  # lower numbers are versions that the write trimmed
    if version is None:
        raise NotFound
    return Response(data=secret.describe_version(max(numbers), version))


async def reject_missing_secret_path(_engine: KVEngine, _request: Request) -> Response | None:
    """Respond with a 404 and a warning to a request that has no secret path, such as `data/`."""
    return build_not_found_response(
        warnings=["Non-listing operations on the root of a K/V v2 mount are not supported."]
    )


PATHS = (
    Path(
        "data",
        read=reject_missing_secret_path,
        update=reject_missing_secret_path,
        patch=reject_missing_secret_path,
        delete=reject_missing_secret_path,
        help="The prefix of all secrets' data.",
    ),
    Path(
        "data/{path+}",
        fields={
            "path": Text("Location of the secret."),
            "version": Int("Version to read. Default: the latest.", query=True),
            "data": Map(
                "The secret: a JSON object. A patch is merged into the latest version.",
                secret=True,
                max_length=BULK_LENGTH_MAX,
            ),
            "options": Map("`cas`: the expected current version, or 0 if the secret must not exist yet."),
        },
        read=require_upgraded(read),
        update=require_upgraded(write),
        patch=require_upgraded(patch),
        delete=require_upgraded(delete),
        exists=secret_exists,
        locate_record=build_v2_record_key,
        rebuild_response=require_upgraded(rebuild_response),
        response_fields={
            "data": Map("The secret; null for a version that was deleted.", secret=True),
            "metadata": Map("Version number, timestamps and custom metadata."),
        },
        read_exposure=Exposure.STATIC_SECRET,
        write_exposure=Exposure.STATIC_SECRET,
        help="Write, patch, read and delete data in the key-value store.",
    ),
)
