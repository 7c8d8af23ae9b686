"""Configure the connection to the RADIUS server."""

from typing import Final

from strongroom_node.auth.radius.engine import CONFIG, Config
from strongroom_node.auth.radius.exchange import NAME_BYTES_MAX
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Field, Int, StringList, Text
from strongroom_node.sdk.internal.field_aliases import declare_token_aliases
from strongroom_node.sdk.internal.recipients import Recipient, require_sudo_for_new_recipients
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token_fields import TOKEN_FIELDS, parse_token_params, sanitize_policies

_FIELDS: Final[dict[str, Field]] = {
    "host": Text("Name or address of the server.", common=True),
    "port": Int("Port of the server.", default=1812),
    "secret": Text("Secret shared with the RADIUS server.", secret=True, common=True),
    "unregistered_user_policies": StringList(
        "Policies for users who are not registered in this mount.", values_from="/sys/policies/acl"
    ),
    "nas_port": Int("NAS-Port attribute of requests.", default=10),
    "nas_identifier": Text("NAS-Identifier attribute of requests."),
    "dial_timeout": Duration("Timeout for resolving the server's name.", default=10),
    "read_timeout": Duration("Timeout for the server's response.", default=10),
}


def update_config(existing_config: Config | None, request: Request) -> Config:
    """Return the configuration updated with the request's fields. Raise BadRequest if the result is invalid."""
    existing_config = existing_config or Config()
    policies = existing_config.unregistered_user_policies
    if request.has("unregistered_user_policies"):
        policies = sanitize_policies(request.fields["unregistered_user_policies"])
        if "root" in policies:
            raise BadRequest("root policy cannot be granted by an auth method")
    token = parse_token_params(request, existing_config.token)
    port = request.fields.get("port", existing_config.port) or _FIELDS["port"].default
    config = apply_request_fields(existing_config, request, unregistered_user_policies=policies, port=port, token=token)
    for name in ("host", "secret"):
        if not getattr(config, name):
            raise BadRequest(f"config parameter `{name}` cannot be empty")
    if not 0 < config.port < 1 << 16 or not 0 <= config.nas_port < 1 << 32:
        raise BadRequest("'port' or 'nas_port' is out of range")
    if len(config.nas_identifier.encode(errors="replace")) > NAME_BYTES_MAX:
        raise BadRequest(f"'nas_identifier' must have at most {NAME_BYTES_MAX} bytes")
    if not request.has("secret"):  # a server can guess the secret offline from one request
        previous_recipient = Recipient((existing_config.host, existing_config.port))
        require_sudo_for_new_recipients(request, [previous_recipient], [Recipient((config.host, port))], "secret")
    return config


PATHS = CONFIG.paths(
    "config",
    fields={**_FIELDS, **TOKEN_FIELDS, **declare_token_aliases("policies")},
    describe=Config.describe,
    build_record=update_config,
    has_create=True,
    keeps_omitted_fields=True,
    help="Configure the RADIUS server and the token parameters.",
)
