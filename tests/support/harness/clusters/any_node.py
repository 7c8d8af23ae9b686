"""A request such as an encryption, through the real forwarder on a real store."""

from collections.abc import Callable

from strongroom_node.ha.forwarder import ForwarderHooks, RequestForwarder
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response


async def handle_any_node_update(store, read: Callable[[], object]) -> object:
    """Return the value of `read` with which the store's node responds to an update that any node can handle."""

    async def run(request: Request) -> Response:
        request.declaration = Path("encrypt", where=Where.ANY_NODE)
        return Response(data={"value": read()})

    hooks = ForwarderHooks(
        run=run,
        select_node=lambda _request: Where.ANY_NODE,
        is_replayable=lambda _request: False,
        cluster_id=str,
        wait_for_other_cluster_index=None,
    )
    response = await RequestForwarder(store.log, hooks, None, str).handle(Request(Operation.UPDATE, "encrypt", id="r"))
    return response.data["value"]
