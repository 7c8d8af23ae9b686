"""The handler of aiohttp's server: it passes each request to the listener's responder."""

import asyncio

from aiohttp import web

from strongroom_node.http.errors import INTERNAL_ERROR, TIMEOUT_MESSAGE, HTTPLayerError
from strongroom_node.http.response import build_error_response
from strongroom_node.http.server.body import RequestBody, is_upload
from strongroom_node.http.server.protocol import APIProtocol
from strongroom_node.http.server.responder import Responder
from strongroom_node.http.server.websocket import serve_websocket
from strongroom_node.http.server.writer import APIResponse, build_rejection, log_unsent_error
from strongroom_node.sdk.response import EncodedResponse


async def handle_request(responder: Responder, request: web.BaseRequest) -> web.StreamResponse:
    """Return the response to a request. No exception reaches aiohttp, which would log its message."""
    protocol: APIProtocol = request.protocol  # type: ignore[assignment]  # the listener creates no other
    connection = protocol.connection
    connection.claim_request()
    body = None
    try:
        head = protocol.heads.convert(protocol.method, request)
        upload = None
        data = b""
        if head.length != 0:
            body = RequestBody(protocol, request, head)
            if is_upload(head):
                upload = body
            else:
                data = await body.read()
        # An upload has a minimum rate instead, and then its handler's own timeout.
        connection.set_deadline(connection.context.settings.request_timeout_seconds if upload is None else 0)
        if connection.has_bypassed_queue:
            await connection.context.wait_for_bypass_turn()
        connection.has_bypassed_queue = True  # until the responder passes the request to the dispatcher
        response = responder.start_response(head, data, connection, upload)
        if not isinstance(response, EncodedResponse):
            response = await response
        if response.status == 101 and response.pieces is not None:
            await serve_websocket(protocol, request, response, response.pieces)
            response = EncodedResponse(101)  # not sent: the connection is closing
        return APIResponse(connection, head, response, lingers=upload is not None and not upload.discard_rest())
    except HTTPLayerError as error:
        responder.record_rejection(error, connection)
        return build_rejection(connection, error)
    except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 -- the HTTP edge
        log_unsent_error(error)
        task = asyncio.current_task()
        if task is not None and task.cancelling():
            return APIResponse(connection, None, build_error_response(503, (TIMEOUT_MESSAGE,)))
        return APIResponse(connection, None, build_error_response(500, (INTERNAL_ERROR,)))
    finally:
        if body is not None and body.reserved_bytes:
            connection.context.bodies.release(body.reserved_bytes)
