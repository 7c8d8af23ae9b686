"""Start event recording, on the active node or from a standby."""

from typing import Final

from strongroom_node.events.log import EventLog
from strongroom_node.ha.forwarder import KIND_FIELD, RequestForwarder
from strongroom_node.sdk.errors import Unavailable
from strongroom_storage.errors import NotActive

START_MESSAGE_KIND: Final = "events-start"


async def start_recording(log: EventLog, forwarder: RequestForwarder | None) -> None:
    """Start recording events for a subscriber, and return once this node has applied the write that enables it.

    A standby sends a start message to the active node. It cannot forward the client's subscription request instead,
    because that request is a stream.
    """
    try:
        await log.start_recording(is_for_subscriber=True)
    except NotActive:
        if forwarder is None:
            raise
        await forwarder.send({KIND_FIELD: START_MESSAGE_KIND}, b"")
        await forwarder.obtain_read_index()  # waits until this node has applied the active node's write
        if not log.is_recording:
            raise Unavailable("the active node could not start recording events; retry") from None
