"""KV v2: deleting, undeleting and destroying specific versions."""

from typing import Final

from strongroom_node.engines.kv import record
from strongroom_node.engines.kv.author import identify_author
from strongroom_node.engines.kv.engine import (
    KVEngine,
    build_data_key,
    rebuild_empty_response,
    require_write_path,
)
from strongroom_node.engines.kv.events import emit_secret_change
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.engines.kv.shares import withdraw_shares
from strongroom_node.engines.kv.store import load_config, load_secret, store_secret
from strongroom_node.engines.kv.trash import destroy_trashed_versions, find_entry_keys, iter_entry_secrets
from strongroom_node.engines.kv.upgrade import require_upgraded
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Int, StringList, Text
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

_INT = Int()


class _VersionList(StringList):
    """Version numbers, as a list or a comma-separated string."""

    __slots__ = ()

    def coerce(self, value: object) -> object:
        """Convert the value to a list of integers."""
        return [_INT.coerce(item) for item in StringList.coerce(self, value)]


def _require_version_numbers(request: Request, message: str) -> set[int]:
    version_numbers: list[int] = request.get("versions", [])
    if not version_numbers:
        raise BadRequest(message)
    return set(version_numbers)


def _store_change(
    engine: KVEngine,
    tx: Transaction,
    path: str,
    operation: str,
    version_numbers: set[int],
    before: SecretMetadata,
    after: SecretMetadata,
) -> None:
    """Store a changed record. As in Vault, an unchanged one has an event too, which evicts an expired version."""
    if after is before:
        emit_secret_change(engine, tx, operation, path, before, version_numbers)
        return
    destroyed_numbers = version_numbers.intersection(before.list_stored_versions()) if operation == "destroy" else ()
    erased_keys = [build_data_key(before, number) for number in sorted(destroyed_numbers)]
    store_secret(engine, tx, path, after, erased_keys=erased_keys, operation=operation, versions=version_numbers)


async def delete(engine: KVEngine, request: Request) -> Response | None:
    """Soft-delete versions."""
    path, version_numbers, now = (
        require_write_path(request),
        _require_version_numbers(request, "No version number provided"),
        engine.now(),
    )
    with engine.view.transaction() as tx:
        secret = load_secret(tx, path)
        if secret is not None:
            changed = record.delete_versions(secret, version_numbers, now, identify_author(request))
            _store_change(engine, tx, path, "delete", version_numbers, secret, changed)
    await tx.commit()
    return None


async def undelete(engine: KVEngine, request: Request) -> Response | None:
    """Restore soft-deleted versions."""
    path, version_numbers, now = (
        require_write_path(request),
        _require_version_numbers(request, "No version number provided"),
        engine.now(),
    )
    with engine.view.transaction() as tx:
        secret = load_secret(tx, path)
        if secret is not None:
            changed = record.undelete_versions(
                load_config(tx), secret, version_numbers, now, identify_author(request, "undelete")
            )
            _store_change(engine, tx, path, "undelete", version_numbers, secret, changed)
    await tx.commit()
    return None


async def destroy(engine: KVEngine, request: Request) -> Response | None:
    """Permanently delete the data of versions. If the secret's metadata was deleted, they are in the trash."""
    path, version_numbers = require_write_path(request), _require_version_numbers(request, "no version number provided")
    current = engine.get_secret(path)
    trash_keys = await find_entry_keys(engine, path) if current is None else []
    secrets = iter_entry_secrets(engine, trash_keys) if current is None else [(path, current, engine.now())]
    await withdraw_shares(engine, secrets, version_numbers)
    with engine.view.transaction() as tx:
        secret = load_secret(tx, path)
        if secret is not None:
            changed = record.destroy_versions(secret, version_numbers, engine.now())
            _store_change(engine, tx, path, "destroy", version_numbers, secret, changed)
        for key in trash_keys:
            destroy_trashed_versions(engine, tx, key, version_numbers)
    await tx.commit()
    return None


_FIELDS: Final[dict[str, Field]] = {
    "path": Text("Location of the secret."),
    "versions": _VersionList("Version numbers."),
}

_REBUILD_RESPONSE: Final = require_upgraded(rebuild_empty_response)

PATHS = (
    Path(
        "delete/{path+}",
        fields=_FIELDS,
        update=require_upgraded(delete),
        rebuild_response=_REBUILD_RESPONSE,
        frees_storage=True,
        write_exposure=Exposure.NOTHING,
        help="Delete versions; they can be undeleted.",
    ),
    Path(
        "undelete/{path+}",
        fields=_FIELDS,
        update=require_upgraded(undelete),
        rebuild_response=_REBUILD_RESPONSE,
        write_exposure=Exposure.NOTHING,
        help="Undelete versions.",
    ),
    Path(
        "destroy/{path+}",
        fields=_FIELDS,
        update=require_upgraded(destroy),
        rebuild_response=_REBUILD_RESPONSE,
        frees_storage=True,
        write_exposure=Exposure.NOTHING,
        help="Destroy versions permanently.",
    ),
)
