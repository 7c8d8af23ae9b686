"""Version 2: reading, writing, patching and deleting the data of a secret."""

from typing import Any

import msgspec

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.author import Author, identify_author
from strongroom_node.engines.kv.body import checked, versioned_body
from strongroom_node.engines.kv.engine import (
    CONFIG,
    METADATA,
    VERSIONS,
    KVEngine,
    changed,
    data_key,
    exists,
    keys_written,
    new_secret,
    path_to_read,
    path_to_write,
    versioned_record,
)
from strongroom_node.engines.kv.merge_patch import merge_patch
from strongroom_node.engines.kv.record import Config, Secret, Version
from strongroom_node.engines.kv.upgrade import versioned
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, FieldInvalid, Int, Map, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import WRITES, Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

_CONFIG_DEFAULT = Config()
_CAS = Int()


def asked_version(engine: KVEngine, request: Request) -> tuple[Secret, int, Version]:
    """Return the secret and version that a read requests. Raises NotFound.

    Without a positive version number, the latest version is selected.
    """
    secret = engine.secret(path_to_read(request))
    if secret is None:
        raise NotFound
    number: int = request.fields.get("version", 0)
    if number <= 0:
        number = secret.current
    version = secret.version(number)
    if version is None:
        raise NotFound
    return secret, number, version


def stored_data(engine: KVEngine, secret: Secret, number: int) -> bytes:
    """Return the JSON of a readable version. Raises NotFound if the version was trimmed in the meantime."""
    body = engine.view.get(data_key(secret, number))
    if body is None:
        raise NotFound
    return body


async def read(engine: KVEngine, request: Request) -> Response | None:
    """Return a version's data and metadata, or only the metadata if the version is deleted or destroyed."""
    secret, number, version = asked_version(engine, request)
    metadata = secret.describe_version(number, version)
    if version.is_gone(engine.now()):
        return Response(data={"data": None, "metadata": metadata}, missing=True)
    data = {"data": msgspec.Raw(stored_data(engine, secret, number)), "metadata": metadata}
    return Response(data=data, source=secret if number == secret.current else None)


def cas_of(request: Request) -> int | None:
    """Return the check-and-set version of the request, or None. Raises BadRequest."""
    options: dict[str, Any] | None = request.fields.get("options")
    if not options or "cas" not in options:
        return None
    try:
        number: int = _CAS.coerce(options["cas"])
    except FieldInvalid as error:
        raise BadRequest("error parsing check-and-set parameter") from error
    return number


def check_cas(config: Config, secret: Secret | None, cas: int | None) -> None:
    """Raise BadRequest if check-and-set is required but missing, or does not match the current version."""
    if cas is None:
        if config.cas_required or (secret is not None and secret.cas_required):
            raise BadRequest("check-and-set parameter required for this call")
    elif cas != (0 if secret is None else secret.current):
        raise BadRequest("check-and-set parameter did not match the current version")


def tx_config(tx: Transaction) -> Config:
    """Read the mount's configuration within a transaction."""
    return tx.get_checked(CONFIG, record.decode_config) or _CONFIG_DEFAULT


def tx_secret(tx: Transaction, path: str) -> Secret | None:
    """Read a secret's record within a transaction."""
    return tx.get_checked(METADATA + path, record.decode_secret)


def put_version(
    tx: Transaction, path: str, config: Config, secret: Secret | None, body: bytes, now: int, author: Author
) -> Secret:
    """Write a new version, and delete the versions that exceed `max_versions`."""
    before = secret or new_secret(now)
    after, trimmed = record.add_version(config, before, now, author)
    tx.put(data_key(after, after.current), body)
    tx.put_checked(METADATA + path, record.encode(after), record.decode_secret, after)
    for number in trimmed:
        tx.delete(data_key(after, number))
    return after


def _describe_latest_version(secret: Secret) -> dict[str, Any]:
    return secret.describe_version(secret.current, secret.versions[-1])


async def write(engine: KVEngine, request: Request) -> Response | None:
    """Add a version. Raises BadRequest if check-and-set fails."""
    path, body, cas, now = path_to_write(request), versioned_body(request), cas_of(request), engine.now()
    with engine.view.transaction() as tx:
        config, secret = tx_config(tx), tx_secret(tx, path)
        check_cas(config, secret, cas)
        secret = put_version(tx, path, config, secret, body, now, identify_author(request))
    await tx.commit()
    return Response(data=_describe_latest_version(secret))


async def patch(engine: KVEngine, request: Request) -> Response | None:
    """Add a version by applying a merge patch to the latest one. Raises NotFound if there is nothing to patch."""
    path, change, cas, now = path_to_write(request), versioned_body(request), cas_of(request), engine.now()
    with engine.view.transaction() as tx:
        config, secret = tx_config(tx), tx_secret(tx, path)
        if secret is None or not secret.versions:
            raise NotFound
        if secret.versions[-1].is_gone(now):
            return Response(data=_describe_latest_version(secret), missing=True)
        check_cas(config, secret, cas)
        before = tx.get(data_key(secret, secret.current))
        if before is None:
            raise NotFound
        secret = put_version(
            tx, path, config, secret, checked(merge_patch(before, change)), now, identify_author(request)
        )
    await tx.commit()
    return Response(data=_describe_latest_version(secret))


async def delete(engine: KVEngine, request: Request) -> Response | None:
    """Soft-delete the latest version."""
    path, now = request.fields["path"], engine.now()
    if path.endswith("/"):
        return None
    with engine.view.transaction() as tx:
        secret = tx_secret(tx, path)
        if secret is not None:
            changed = record.delete_versions(secret, {secret.current}, now, identify_author(request))
            if changed is not secret:
                tx.put(METADATA + path, record.encode(changed))
    await tx.commit()
    return None


async def again(engine: KVEngine, request: Request) -> Response | None:
    """Rebuild the response to a committed write from the current state of the version it added. Raises NotFound."""
    await changed(engine, request)
    if request.operation not in WRITES:
        return None
    secret = engine.secret(request.fields["path"])
    if secret is None:
        raise NotFound
    folder = f"{VERSIONS}{secret.id}/"
    numbers = [int(key.removeprefix(folder)) for key in keys_written(engine, request) if key.startswith(folder)]
    version = secret.version(max(numbers, default=0))  # the others were trimmed
    if version is None:
        raise NotFound
    return Response(data=secret.describe_version(max(numbers), version))


async def root(_engine: KVEngine, _request: Request) -> Response | None:
    """Respond with a 404 and a warning that the bare prefix is not a secret."""
    return Response(warnings=["Non-listing operations on the root of a K/V v2 mount are not supported."], missing=True)


PATHS = (
    Path("data", read=root, update=root, patch=root, delete=root, help="The prefix of all secrets' data."),
    Path(
        "data/{path+}",
        fields={
            "path": Text("Location of the secret."),
            "version": Int("Version to read; the newest if not positive.", query=True),
            "data": Map(
                "The secret: a JSON object. A patch is merged into the newest version.",
                secret=True,
                max_length=BULK_LENGTH_MAX,
            ),
            "options": Map("`cas`: the version that must be the newest, 0 for a secret without versions."),
        },
        read=versioned(read),
        update=versioned(write),
        patch=versioned(patch),
        delete=versioned(delete),
        exists=exists,
        record=versioned_record,
        again=versioned(again),
        answer={
            "data": Map("The secret; null for a version that was deleted.", secret=True),
            "metadata": Map("Number and times of the version, and the notes on the secret."),
        },
        help="Write, patch, read and delete data in the key-value store.",
    ),
)
