"""The configuration of a rabbitmq mount, and its roles."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.rabbitmq.engine import (
    CONNECTION,
    LEASE,
    ROLES,
    ConnectionConfig,
    RabbitMQEngine,
    RabbitMQLeaseConfig,
    Role,
    send_request,
)
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable
from strongroom_node.sdk.fields import Bool, Duration, Text
from strongroom_node.sdk.internal.list_fields import CommaSeparatedText, JSONObjectsText
from strongroom_node.sdk.names.usernames import TemplateInvalid, UsernameTemplate
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

USERNAME_TEMPLATE: Final = '{{ printf "%s-%s" (.DisplayName) (uuid) }}'
NAME_BYTES_MAX: Final = 255
"""RabbitMQ's limit for names."""
PERMISSIONS_LENGTH_MAX: Final = 256 << 10
"""Maximum length of `vhosts` and of `vhost_topics`: enough for 3,000 virtual hosts.

Each virtual host costs one request to RabbitMQ for every new user.
"""

_REGEX_CHARACTER_REPLACEMENTS: Final = str.maketrans(dict.fromkeys("\\^$|*+?()[]{}", "_"))
"""Replaces regex metacharacters in a display name with `_`.

Callers choose their display names, which become part of the username. RabbitMQ substitutes the username for
`{username}` in permission patterns without escaping it.
"""


def generate_username(template: str, display_name: str, role: str, now: float) -> str:
    """Generate a username from a template, or from the default template if it is "". Raises BadRequest."""
    values = {"DisplayName": display_name.translate(_REGEX_CHARACTER_REPLACEMENTS), "RoleName": role}
    try:
        name = UsernameTemplate(template or USERNAME_TEMPLATE, values).fill(values, now)
    except TemplateInvalid as error:
        raise BadRequest(f"username_template: {error}") from None
    if not 0 < len(name.encode()) <= NAME_BYTES_MAX:
        raise BadRequest(
            f"username_template generates a name of {len(name.encode())} bytes; the maximum is {NAME_BYTES_MAX}"
        )
    return name


def parse_connection(request: Request) -> ConnectionConfig:
    """Build and validate the connection settings. Raises BadRequest."""
    for name in ("connection_uri", "username", "password"):
        if not request.get(name):
            raise BadRequest(f"missing {name}")
    connection = apply_request_fields(ConnectionConfig(connection_uri="", username="", password=""), request)
    try:
        web.parse_base_url(connection.connection_uri)
    except ValueError as error:
        raise BadRequest(f"connection_uri is {error}") from None
    if len({generate_username(connection.username_template, "name", "role", now) for now in (0.0, 1.0)}) == 1:
        raise BadRequest("username_template generates the same name each time; add (uuid) or (random 20)")
    return connection


async def _write_connection(engine: RabbitMQEngine, request: Request) -> Response | None:
    """Validate and store the connection settings. Raises BadRequest, also if the login to RabbitMQ fails."""
    connection = parse_connection(request)
    if request.get("verify_connection"):
        try:
            await _verify_connection(engine, connection)
        except (SystemUnreachable, SystemRejected) as error:
            raise BadRequest(f"failed to validate the connection: {error.messages[0]}") from None
    await CONNECTION.update_from_request(engine, request, lambda _existing, _request: connection)
    await engine.system.retry_revocations()
    return None


async def _verify_connection(engine: RabbitMQEngine, connection: ConnectionConfig) -> None:
    """Raise SystemUnreachable or SystemRejected unless the configured user may create users.

    This calls `whoami`, because the list of users could be arbitrarily long.
    """
    response = await send_request(engine.client, connection, "GET", "whoami")
    try:
        response_body = response.json() if response.status == 200 else None
    except web.WebRequestFailed:
        response_body = None
    if not isinstance(response_body, dict) or "tags" not in response_body:
        raise SystemRejected("connection_uri does not point to the management API")
    if "administrator" not in response_body["tags"]:  # a list, or a comma-separated string before version 3.9
        raise SystemRejected(f"{connection.username} is not an administrator")


def build_role(_existing: Role | None, request: Request) -> Role:
    """Build a role from the request. Raises BadRequest."""
    tags = request.get("tags", "")
    if not tags and not request.get("vhosts"):
        raise BadRequest("both tags and vhosts not specified")
    vhosts = _decode_json_field(request, "vhosts", dict[str, dict[str, str]])
    topics = _decode_json_field(request, "vhost_topics", dict[str, dict[str, dict[str, str]]])
    _check_permissions("vhosts", vhosts, {"configure", "write", "read"})
    for exchanges in topics.values():
        _check_permissions("vhost_topics", exchanges, {"write", "read"})
    return Role(tags=tags, vhosts=vhosts, vhost_topics=topics)


def _decode_json_field[T](request: Request, name: str, kind: type[dict[str, T]]) -> dict[str, T]:
    text = request.get(name, "")
    try:
        return msgspec.json.decode(text, type=kind) if text else {}
    except JSON_ERRORS as error:
        raise BadRequest(f"failed to unmarshal {name}: {error}") from None


def _check_permissions(name: str, permissions: dict[str, dict[str, str]], valid_keys: set[str]) -> None:
    """Raise BadRequest for an unknown permission name: a typo would silently drop a permission."""
    for resource_name, patterns in permissions.items():
        if unknown := patterns.keys() - valid_keys:
            raise BadRequest(
                f"{name}: {resource_name} has the unknown key {min(unknown)[:64]!r}; "
                f"valid keys are {', '.join(sorted(valid_keys))}"
            )


def _describe_role(role: Role) -> dict[str, Any]:
    """Describe a role. As in Vault, a permission that was omitted is empty."""
    vhosts = {vhost: {"configure": "", "write": "", "read": "", **patterns} for vhost, patterns in role.vhosts.items()}
    topics = {
        vhost: {exchange: {"write": "", "read": "", **patterns} for exchange, patterns in exchanges.items()}
        for vhost, exchanges in role.vhost_topics.items()
    }
    return {"tags": role.tags, "vhosts": vhosts or None, "vhost_topics": topics or None}


PATHS = (
    Path(
        "config/connection",
        fields={
            "connection_uri": Text("URL of RabbitMQ's management API.", required=True),
            "username": Text("Name of a RabbitMQ administrator.", required=True),
            "password": Text("The administrator's password.", secret=True, required=True),
            "verify_connection": Bool("Whether to verify the connection before storing it.", default=True),
            "password_policy": Text("Password policy for new users.", values_from="/sys/policies/password"),
            "username_template": Text("Template for generated usernames."),
        },
        update=_write_connection,
        allowed_during_takeover_hold=True,
        help="Configure the connection to RabbitMQ.",
        title="Configure the connection",
        button="Save",
    ),
    *LEASE.paths(
        "config/lease",
        fields={
            "ttl": Duration("Default lease TTL of users."),
            "max_ttl": Duration("Maximum lease TTL, including renewals."),
        },
        describe=msgspec.structs.asdict,
        build_record=lambda _existing, request: apply_request_fields(RabbitMQLeaseConfig(), request),
        help="Configure the lease TTLs of users.",
    ),
    *ROLES.paths(
        "roles/{name}",
        fields={
            "name": Text("Name of the role."),
            "tags": CommaSeparatedText("Comma-separated tags of users."),
            "vhosts": JSONObjectsText(
                'Permissions by virtual host, in JSON: {"/": {"configure": "", "write": ".*", "read": ".*"}}.',
                max_length=PERMISSIONS_LENGTH_MAX,
                syntax="json",
            ),
            "vhost_topics": JSONObjectsText(
                'Topic permissions by virtual host and exchange, in JSON: {"/": {"amq.topic": {"read": ".*"}}}.',
                max_length=PERMISSIONS_LENGTH_MAX,
                syntax="json",
            ),
        },
        build_record=build_role,
        describe=_describe_role,
        help="Manage roles.",
        list_help="List roles.",
        columns=("tags",),
    ),
)
