"""`events subscribe`: print events, and resume after a disconnect without missing or repeating one."""

import base64
import http.client
import json
import secrets
import socket
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Final

from wsproto import events as websocket_events
from wsproto.connection import Connection, ConnectionType
from wsproto.utilities import LocalProtocolError, generate_accept_token

from strongroom_client.errors import APIError, ClientError, ConnectionFailed
from strongroom_client.request import DryRun
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed
from strongroom_node.cli.flags import Flag

READ_TIMEOUT_SECONDS: Final = 45.0
"""Time without data after which the connection counts as broken: three of the server's 15-second ping intervals."""

RETRY_DELAY_SECONDS: Final = 0.5
RETRIES_MAX: Final = 120
"""Consecutive failures before the command gives up: a minute, which covers a failover or a restart."""

_POSITION_HEADER: Final = "X-Strongroom-Event-Position"
_NON_RETRYABLE_CLOSE_CODES: Final = frozenset({4403, 4410})
"""WebSocket close codes that allow no retry: the token lost access, or the server cannot resume from the position."""

_READ_BYTES: Final = 64 << 10


class _SubscriptionInterrupted(Exception):
    """The subscription has ended, but can be resumed."""


class _Subscriber:
    """A subscriber that tracks its position (the event ID in the last event or ping), to resume after a disconnect."""

    def __init__(self, client: SyncClient, event_type: str, query: dict[str, str], position: str) -> None:
        self.position = position
        self.failure_count = 0
        self.has_connected = False
        self._client = client
        self._path = f"sys/events/subscribe/{event_type}"
        self._query = query

    def iter_events(self) -> Iterator[str]:
        """Yield the events of one connection. Always ends with an exception.

        Raises _SubscriptionInterrupted, CommandFailed or ClientError.
        """
        key = base64.b64encode(secrets.token_bytes(16))
        headers = {"Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": key.decode()}
        query = {**self._query, "after": self.position} if self.position else self._query
        connection, response = self._client.upgrade(self._path, query, headers, READ_TIMEOUT_SECONDS)
        with closing(connection), response:
            if response.headers.get("Sec-WebSocket-Accept", "").encode() != generate_accept_token(key):
                raise CommandFailed("Error subscribing: the server did not accept the WebSocket")
            self.position = response.headers.get(_POSITION_HEADER, "")
            self.has_connected, self.failure_count = True, 0
            yield from self._iter_messages(connection.sock, response)

    def _iter_messages(self, sock: socket.socket, response: http.client.HTTPResponse) -> Iterator[str]:
        websocket = Connection(ConnectionType.CLIENT)
        message = ""
        while True:
            try:
                websocket.receive_data(response.fp.read1(_READ_BYTES) or None)
            except OSError as error:
                raise _SubscriptionInterrupted(str(error)) from error
            for event in websocket.events():
                if isinstance(event, websocket_events.TextMessage):
                    message += event.data
                    if event.message_finished:
                        yield message
                        # The position stays empty if the server sent none, as Vault does, so we never resume.
                        self.position = self.position and _parse_event_id(message)
                        message = ""
                elif isinstance(event, websocket_events.Ping):
                    self.position = self.position and event.payload.decode(errors="replace")
                    _send_control_frame(sock, websocket, event.response())
                elif isinstance(event, websocket_events.CloseConnection):
                    _send_control_frame(sock, websocket, websocket_events.CloseConnection(1000))
                    reason = event.reason or "the connection was closed"
                    if event.code in _NON_RETRYABLE_CLOSE_CODES:
                        raise CommandFailed(f"The subscription has ended: {reason}")
                    raise _SubscriptionInterrupted(reason)


def _parse_event_id(message: str) -> str:
    try:
        return str(json.loads(message)["id"])
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise CommandFailed("The subscription has ended: the server sent an invalid event") from error


def _send_control_frame(sock: socket.socket, websocket: Connection, event: websocket_events.Event) -> None:
    """Send a control frame if that is still possible. The next read reports a broken connection."""
    with suppress(OSError, LocalProtocolError):
        sock.sendall(websocket.send(event))


def _is_retryable_error(error: Exception) -> bool:
    if isinstance(error, APIError):
        return error.status >= 500 or error.status == 429
    return isinstance(error, _SubscriptionInterrupted) or (isinstance(error, ConnectionFailed) and error.is_retryable)


def _subscribe(context: Context) -> int:
    flags, streams = context.flags, context.streams
    query = {
        "json": "true",
        "filter": flags.get_string("filter"),
        "namespaces": ",".join(flags.get_list("namespaces")),
    }
    query = {name: value for name, value in query.items() if value}
    subscriber = _Subscriber(context.create_client(), context.arguments[0], query, flags.get_string("after"))
    while True:
        try:
            for message in subscriber.iter_events():
                streams.print_line(message.rstrip("\n"))
                streams.flush()
        except DryRun:
            raise
        except (ClientError, _SubscriptionInterrupted) as error:
            if not (subscriber.has_connected and subscriber.position and _is_retryable_error(error)):
                raise CommandFailed(f"Error subscribing: {error}") from error
            if subscriber.failure_count >= RETRIES_MAX:
                raise CommandFailed(f"Error subscribing: {error}\nResume with -after={subscriber.position}") from error
            if not subscriber.failure_count:
                streams.print_stderr(f"Resuming after {subscriber.position}: {error}")
            subscriber.failure_count += 1
            time.sleep(RETRY_DELAY_SECONDS)


SUBSCRIBE: Final = Command(
    "[options] TYPE",
    """Subscribes to events of the given type, and prints each as one line of JSON until interrupted. TYPE may
contain * as a wildcard. After a disconnect, the command resumes without missing or repeating an event,
and fails if that is not possible. An event is printed only if the token has the list and subscribe
capabilities on its path, and subscribe_event_types includes its type.""",
    _subscribe,
    arguments_min=1,
    arguments_max=1,
    flags=(
        Flag("after", "Start after the event with this id, instead of with the next event."),
        Flag("filter", "Boolean expression that selects events, such as 'data_path == secret/data/app'."),
        Flag("namespaces", "Descendant namespace to include; may contain * as a wildcard.", kind="strings"),
    ),
)
