"""A RabbitMQ mount: its stored records, and its client for RabbitMQ's management API.

Source: https://www.rabbitmq.com/docs/management#http-api
"""

from typing import Any, Final

import msgspec

from strongroom_node.sdk import web
from strongroom_node.sdk.concurrency.throttling import retry_throttled
from strongroom_node.sdk.engine import Engine, MountContext
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.records import ROLES_MAX, Records
from strongroom_node.sdk.web.segments import quote_segment
from strongroom_node.sdk.web.status import require_available

REASON_CHARACTERS_MAX: Final = 256


class ConnectionConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The URL of RabbitMQ's management API, and the administrator's credentials."""

    connection_uri: str
    username: str
    password: str
    password_policy: str = ""
    username_template: str = ""

    def __repr__(self) -> str:
        """Omit the password."""
        return f"<Connection {self.username} at {self.connection_uri}>"


class RabbitMQLeaseConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The TTLs of generated users, in seconds; 0 means the mount's."""

    ttl: float = 0.0
    max_ttl: float = 0.0


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The tags and permissions of generated users: patterns by virtual host, and for topics also by exchange."""

    tags: str = ""
    vhosts: dict[str, dict[str, str]] = {}
    vhost_topics: dict[str, dict[str, dict[str, str]]] = {}


CONNECTION: Final = Records("config/connection", ConnectionConfig)
LEASE: Final = Records("config/lease", RabbitMQLeaseConfig)
ROLES: Final = Records("role/", Role, count_max=ROLES_MAX)


class ResourceNotFound(BadRequest):
    """RabbitMQ has no user, or no virtual host, of that name."""


class RabbitMQEngine(Engine):
    """A RabbitMQ mount, with its connections to the management API."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self.client = web.WebClient()

    async def close(self) -> None:
        """Close the connections."""
        await self.client.close()

    def get_connection_config(self) -> ConnectionConfig:
        """Return the connection settings. Raise BadRequest if they are not configured."""
        config = CONNECTION.get(self.view)
        if config is None:
            raise BadRequest("config/connection is missing")
        return config

    async def call_api(self, operation: str, method: str, *path: str, body: Any = None) -> None:
        """Send one API request to the given path segments.

        `operation` is the metrics label: `OPERATION_CREATE` or `OPERATION_REVOKE`.
        Raises ResourceNotFound, BadRequest for other client errors, SystemRejected and SystemUnreachable.
        """
        connection = self.get_connection_config()
        with self.system.get_health_tracker().track_call(operation):
            response = await retry_throttled(lambda: send_request(self.client, connection, method, *path, body=body))
        if response.status == 404:
            raise ResourceNotFound(f"RabbitMQ could not find {' '.join(path)}")
        if response.status >= 300:
            raise BadRequest(
                f"RabbitMQ rejected {' '.join(path)}: {_extract_reason(response) or f'status {response.status}'}"
            )


async def send_request(
    client: web.WebClient, connection: ConnectionConfig, method: str, *path: str, body: Any = None
) -> web.WebResponse:
    """Send one API request. Raises BadRequest for an invalid name, SystemUnreachable, or SystemRejected."""
    try:
        url = "/".join((connection.connection_uri.rstrip("/"), "api", *map(quote_segment, path)))
    except web.WebRequestFailed as error:
        raise BadRequest(f"invalid user or virtual host: {error}") from None
    basic_credentials = encode_base64(f"{connection.username}:{connection.password}".encode())
    headers = {"Authorization": f"Basic {basic_credentials}", "Content-Type": "application/json"}
    try:
        response = await client.send_request(
            method, url, headers=headers, body=None if body is None else msgspec.json.encode(body)
        )
    except web.WebRequestFailed as error:
        raise SystemUnreachable(str(error)) from None
    require_available(response)
    if response.status in {401, 403}:
        raise SystemRejected(
            f"RabbitMQ rejected {connection.username}: {_extract_reason(response) or f'status {response.status}'}"
        )
    if response.status == 404 and not _extract_reason(response):
        # The 404 came from a proxy or another server, and must not be mistaken for "no such user".
        raise SystemRejected("connection_uri does not point to the management API")
    return response


def _extract_reason(response: web.WebResponse) -> str:
    """Return RabbitMQ's error message, or "" if the response has none, as when another server sent it."""
    try:
        body = response.json()
    except web.WebRequestFailed:
        body = None
    reason = body.get("reason") if isinstance(body, dict) else None
    reason = reason[0] if isinstance(reason, list) and reason else reason  # the rest is Erlang detail
    return str(reason or "")[:REASON_CHARACTERS_MAX]
