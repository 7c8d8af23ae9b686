"""The cubbyhole engine: private storage for each token, deleted when the token expires or is revoked."""

from typing import Any, Final

import msgspec

from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import PAGE_FIELDS, AnyValue, Field, MountPath
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing

_DECODER = msgspec.json.Decoder(dict[str, Any])


class CubbyholeEngine(Engine):
    """A cubbyhole mount. JSON objects are stored under the caller's salted token ID, which token revocation clears."""

    def build_storage_path(self, request: Request, path: str) -> str:
        """Return the storage path of the caller's object. Raise BadRequest unless the token is a service token."""
        token_entry = request.auth
        if token_entry is None:
            raise PermissionDenied
        if token_entry.type != "service":
            raise BadRequest("cubbyhole operations are only supported by 'service' type tokens")
        return f"{token_entry.key}/{path}"


async def read(engine: CubbyholeEngine, request: Request) -> Response | None:
    """Return the caller's object at the path."""
    path = _get_path(request)
    stored = engine.view.get(engine.build_storage_path(request, path)) if path else None
    return None if stored is None else Response(data=_DECODER.decode(stored))


async def write(engine: CubbyholeEngine, request: Request) -> None:
    """Store an object, replacing any existing one."""
    path = _get_path(request)
    storage_path = engine.build_storage_path(request, path)
    if not path:
        raise BadRequest("missing path")
    if not request.data:
        raise BadRequest("missing data fields")
    with engine.view.transaction() as tx:
        tx.put(storage_path, msgspec.json.encode(request.data))
    await tx.commit()


async def delete(engine: CubbyholeEngine, request: Request) -> None:
    """Delete an object. Objects below its path are not deleted."""
    path = _get_path(request)
    storage_path = engine.build_storage_path(request, path)
    if path:
        with engine.view.transaction() as tx:
            tx.delete(storage_path)
        await tx.commit()


async def list_names(engine: CubbyholeEngine, request: Request) -> Response | None:
    """List the names one level below a path."""
    return listing(engine.view.list_page(engine.build_storage_path(request, _get_path(request)), *request.page))


def secret_exists(engine: CubbyholeEngine, request: Request) -> bool:
    """Return whether the caller's object exists. Return True if the request lacks a path or a service token."""
    path, token_entry = _get_path(request), request.auth
    if not path or token_entry is None or token_entry.type != "service":
        return True
    modify_index = engine.view.get_modify_index(engine.build_storage_path(request, path))
    return modify_index > 0


def _get_path(request: Request) -> str:
    return str(request.fields.get("path") or "")


_PATH_FIELDS: Final[dict[str, Field]] = {"path": MountPath("Path of the secret in the token's storage.")}
_UNTYPED_PAGE_FIELDS: Final[dict[str, Field]] = {
    name: AnyValue(field.description, query=True) for name, field in PAGE_FIELDS.items()
}
"""The paging fields, which the API declares for every operation.

They accept any type, because a secret that is being written may have keys with the same names.
"""

PATHS: Final = (
    Path(
        "{path*}",
        fields={**_PATH_FIELDS, **_UNTYPED_PAGE_FIELDS},
        read=read,
        update=write,
        delete=delete,
        exists=secret_exists,
        accepts_any_fields=True,
        usage_omits_path_params=True,
        read_exposure=Exposure.TRANSIENT,
        write_exposure=Exposure.TRANSIENT,
        help="Read, write or delete in the token's own storage.",
    ),
    Path(
        "{path*}",
        fields={**_PATH_FIELDS, **PAGE_FIELDS},
        list=list_names,
        usage_omits_path_params=True,
        help="List the token's own storage.",
    ),
)

ENGINE = EngineType(
    name="cubbyhole",
    summary="Stores arbitrary secrets that only the token that wrote them can read.",
    create=CubbyholeEngine,
    paths=PATHS,
    built_in_mount_only=True,
    help="The cubbyhole secret backend is a per-token private storage. It is deleted when the token "
    "expires or is revoked.",
)
