"""`sys/raw`: direct access to barrier entries, for repairs. Available only if `raw_storage_endpoint` is set."""

import base64
from typing import TYPE_CHECKING

from strongroom_node.sdk.errors import BadRequest, UnsupportedPath
from strongroom_node.sdk.fields import BASE64_LENGTH_MAX, Ignored, Text
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

PROTECTED_PREFIXES = (
    "core/keyring",
    "core/seal-config",
    "core/recovery-config",
    "core/recovery-key",
    "core/recovery-public-key",
    "core/hsm/",
    "core/raft/",
    "core/config/site",
    "core/site/",
    "core/shamir-kek",
    "core/wrapping-key",
    "core/audit/devices",
    "core/backup/",
    "core/takeover/catch-up/",
    "token/batch-key",
    "token/salt",
    "token/vault-batch-keys",
)
"""Key material that is never exposed. With it, a caller with read access could forge tokens or join the cluster."""


def _require_accessible_path(engine: SystemEngine, request: Request, *, allow_unreadable: bool = False) -> str:
    if not engine.components.config.raw_endpoint:
        raise UnsupportedPath
    path: str = request.get("path", "")
    if allow_unreadable and path.encode(errors="surrogatepass") in engine.components.barrier.unreadable.list_keys():
        return path
    if any(path.startswith(protected) or f"{path}/" == protected for protected in PROTECTED_PREFIXES):
        raise BadRequest(f'cannot access "{path}"')
    return path


async def read_entry(engine: SystemEngine, request: Request) -> Response | None:
    """Read an entry. Binary values require `encoding=base64`."""
    value = engine.components.barrier.root_view.get(_require_accessible_path(engine, request))
    if value is None:
        return None
    if request.get("encoding") == "base64":
        return Response(data={"value": base64.b64encode(value).decode()})
    try:
        return Response(data={"value": value.decode()})
    except UnicodeDecodeError as error:
        raise BadRequest("the value is not valid UTF-8; read it with encoding=base64") from error


async def write_entry(engine: SystemEngine, request: Request) -> None:
    """Write an entry without validating its value."""
    path = _require_accessible_path(engine, request)
    text = str(request.get("value", ""))
    value = _decode_base64(text) if request.get("encoding") == "base64" else text.encode()
    with engine.components.barrier.root_view.transaction() as tx:
        tx.put(path, value)
    await tx.commit()


def _decode_base64(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except ValueError as error:
        raise BadRequest("value is not base64") from error


async def delete_entry(engine: SystemEngine, request: Request) -> None:
    """Delete one entry. A protected one is deleted only if it cannot be decrypted, because it then blocks snapshots."""
    path = _require_accessible_path(engine, request, allow_unreadable=True)
    with engine.components.barrier.root_view.transaction() as tx:
        tx.delete(path)
    await tx.commit()


async def list_keys(engine: SystemEngine, request: Request) -> Response | None:
    """List the keys below a prefix."""
    path = _require_accessible_path(engine, request)
    prefix = path if not path or path.endswith("/") else path + "/"
    return listing(engine.components.barrier.root_view.list_page(prefix, request.get("after", ""), 1000))


_QUERY = {
    "encoding": Text("base64 for binary values.", query=True),
    "after": Text("List only keys after this one.", query=True),
}
_FIELDS = {
    "path": Text("Key of the entry."),
    "value": Text("Value of the entry.", secret=True, max_length=BASE64_LENGTH_MAX),
    "compressed": Ignored("entries are never compressed."),
    "compression_type": Ignored("entries are never compressed."),
    **_QUERY,
}

PATHS = (
    # The storage key is not accepted as a parameter here. The ACL checks only the request path, so a key in a
    # parameter would bypass deny rules.
    Path(
        "raw",
        fields=_QUERY,
        read=read_entry,
        list=list_keys,
        sudo=True,
        help="List the raw storage entries behind the barrier.",
    ),
    Path(
        "raw/{path+}",
        usage_omits_path_params=True,
        fields=_FIELDS,
        read=read_entry,
        update=write_entry,
        delete=delete_entry,
        list=list_keys,
        sudo=True,
        read_exposure=Exposure.STATIC_SECRET,
        help="Read, write or delete a raw storage entry behind the barrier.",
    ),
)
