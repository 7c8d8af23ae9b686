"""Configure the organization whose members may log in, and their token parameters."""

from typing import Any, Final

import msgspec

from strongroom_node.auth.github.api import fetch_organization_id
from strongroom_node.auth.github.engine import CONFIG, Config, GitHubEngine, is_valid_map_key
from strongroom_node.sdk import web
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.fields import Int, Text
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS, parse_token_params

MISSING_ID_WARNING: Final = (
    "organization_id is not set and could not be looked up ({reason}): the first login will set it. "
    "It is recommended to set the organization_id."
)


def _describe_config(config: Config) -> dict[str, Any]:
    """Return the configuration in API format."""
    fields = {name: getattr(config, name) for name in ("organization", "organization_id", "base_url")}
    return fields | config.token.describe()


async def write(engine: GitHubEngine, request: Request) -> Response | None:
    """Update the provided fields. Look up the organization ID on GitHub if it is not known."""
    old_config = engine.get_config() or Config(organization="")
    organization = request.fields.get("organization", old_config.organization)
    if not is_valid_map_key(organization):
        raise BadRequest(
            "organization is a required parameter" if not organization else "organization is not a valid GitHub name"
        )
    base_url = old_config.base_url
    if request.has("base_url"):
        base_url = normalize_base_url(request.fields["base_url"])
    is_same_organization = (organization.lower(), base_url) == (old_config.organization.lower(), old_config.base_url)
    organization_id, warning = (
        request.fields.get("organization_id", old_config.organization_id if is_same_organization else 0),
        "",
    )
    if not organization_id:
        try:
            organization_id = await fetch_organization_id(engine.web_client, base_url, organization)
        except RequestError as error:
            warning = MISSING_ID_WARNING.format(reason="; ".join(error.messages))

    def build_config(stored_config: Config | None, request: Request) -> Config:
        token = parse_token_params(request, None if stored_config is None else stored_config.token)
        return Config(organization=organization, organization_id=organization_id, base_url=base_url, token=token)

    await CONFIG.update_from_request(engine, request, build_config)
    return Response(warnings=[warning]) if warning else None


def normalize_base_url(url: str) -> str:
    """Return the URL with a trailing slash, as Vault does, or "" for github.com. Raise BadRequest if it is invalid."""
    try:
        return web.parse_base_url(url) + "/" if url else ""
    except ValueError as error:
        raise BadRequest(f"error parsing given base_url: {error}") from error


async def store_organization_id(engine: GitHubEngine, config: Config, organization_id: int) -> None:
    """Store the organization ID seen at the first login, unless the configuration has changed in the meantime."""
    with engine.view.transaction() as tx:
        if CONFIG.get(tx) == config:
            CONFIG.put(tx, "", config, msgspec.structs.replace(config, organization_id=organization_id))
    await tx.commit()


PATHS = CONFIG.paths(
    "config",
    fields={
        "organization": Text("Name of the organization that users must be members of.", required=True),
        "organization_id": Int("ID of the organization, which does not change when it is renamed."),
        "base_url": Text("Base URL of the API, for GitHub Enterprise: https://HOST/api/v3"),
        **TOKEN_FIELDS,
        "ttl": DEPRECATED_TOKEN_FIELDS["ttl"],
        "max_ttl": DEPRECATED_TOKEN_FIELDS["max_ttl"],
    },
    describe=_describe_config,
    write=write,
    has_create=True,
    help="Configure the organization.",
)
