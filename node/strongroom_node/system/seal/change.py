"""`sys/seal-change`: migrates an unsealed cluster to the seal in its reloaded configuration.

The new seal is called the staged seal until it is in use.

No request field describes the new seal. Otherwise a caller could have the root key wrapped by their own KMS.
"""

from typing import TYPE_CHECKING, Final

from strongroom_node.core.ceremonies.errors import translate_errors
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import StringList, Text
from strongroom_node.sdk.names.equivalents import Equivalent, declare_alias
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.seal.ceremonies import SECRET_FIELDS
from strongroom_storage.seal.shares import decode_share

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def read_status(engine: SystemEngine, _request: Request) -> Response:
    """Return the staged seal and the progress of the change."""
    return Response(data=engine.core.seal_manager.seal_change.get_status())


async def start_change(engine: SystemEngine, request: Request) -> Response:
    """Check the staged seal on every node, and start collecting keys."""
    seal_change = engine.core.seal_manager.seal_change
    return Response(data=await seal_change.start(request.get("skip_nodes", []), request.get("skip_seals", [])))


async def cancel_change(engine: SystemEngine, _request: Request) -> None:
    """Cancel the change and discard the submitted keys."""
    await engine.core.seal_manager.seal_change.cancel()


async def submit_key(engine: SystemEngine, request: Request) -> Response:
    """Submit one key share. The share that reaches the threshold changes the seal."""
    if not request.get("key"):
        raise BadRequest("'key' must be specified in request body as JSON")
    with translate_errors():
        share = decode_share(request.get("key"))
    status, warnings = await engine.core.seal_manager.seal_change.submit_share(share, request.get("nonce", ""))
    return Response(data=status, warnings=warnings)


PATHS: Final = (
    Path(
        "seal-change/init",
        fields={
            "skip_nodes": StringList("IDs of standby nodes that are down or sealed, and are not checked."),
            "skip_seals": StringList("Names of seals that stay, but that the active node cannot reach or lacks."),
        },
        read=read_status,
        update=start_change,
        delete=cancel_change,
        sudo=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL,
        reaches=declare_alias("rekey/init", Operation.READ, Operation.UPDATE, Operation.DELETE),
        help="Start, inspect or cancel a change to the seal in the reloaded configuration.",
    ),
    Path(
        "seal-change/update",
        fields={
            "key": Text("One recovery key, or one unseal key with the Shamir seal.", required=True, secret=True),
            "nonce": Text("Nonce of the seal change.", required=True),
        },
        update=submit_key,
        sudo=True,
        unaudited_fields=SECRET_FIELDS,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL,
        reaches=(Equivalent(Operation.UPDATE, "rekey/update"),),
        help="Submit a key share to a seal change.",
    ),
)
