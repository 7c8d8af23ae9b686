"""Configure the Okta organization."""

import re
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.auth.okta.engine import CONFIG, Config
from strongroom_node.sdk.api import TOKEN_FIELDS, BadRequest, Bool, Request, Text, parse_token_params
from strongroom_node.sdk.internal.field_aliases import declare_token_aliases
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS

_HOSTNAME: Final = re.compile(r"[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)*")

_FIELDS: Final = {
    "org_name": Text("Name of the organization: the first part of its hostname.", common=True),
    "base_url": Text("Base domain of the Okta API. Default: okta.com.", common=True),
    "api_token": Text(
        "API token that may read users' groups. Without it, only local groups apply.", secret=True, common=True
    ),
    "bypass_okta_mfa": Bool("Skip MFA and accept the password alone, even if Okta requires a second factor."),
    "organization": Text("Deprecated alias of org_name."),
    "token": Text("Deprecated alias of api_token.", secret=True),
    "production": Bool("Deprecated in favor of base_url; false selects oktapreview.com.", default=True),
    **{name: DEPRECATED_TOKEN_FIELDS[name] for name in ("ttl", "max_ttl")},
}


def update_config(stored: Config | None, request: Request) -> Config:
    """Apply a request to the configuration. Raises BadRequest."""
    before, fields = stored or Config(), request.fields
    config = Config(
        org_name=fields.get("org_name") or fields.get("organization") or before.org_name,
        base_url=fields.get("base_url", before.base_url),
        api_token=fields.get("api_token", fields.get("token", before.api_token)).removeprefix("\ufeff").strip(),
        bypass_okta_mfa=fields.get("bypass_okta_mfa", before.bypass_okta_mfa),
        production=fields.get("production", before.production),
        token=parse_token_params(request, before.token),
    )
    if not config.org_name:
        raise BadRequest("org_name is required")
    for name, example in (("org_name", "example"), ("base_url", "okta.com")):
        if getattr(config, name) and not _HOSTNAME.fullmatch(getattr(config, name)):
            raise BadRequest(f"{name} must be part of a hostname, such as {example} for https://example.okta.com")
    if not (config.api_token.isascii() and config.api_token.isprintable()):
        raise BadRequest("api_token must be one line of ASCII text")
    if config.api_token and config.origin != before.origin and not fields.keys() & {"api_token", "token"}:
        raise BadRequest("api_token must be provided again when the Okta host changes")
    return replace(config, production=None) if config.base_url else config


def _describe_config(config: Config) -> dict[str, Any]:
    optional = {"base_url": config.base_url or None, "production": config.production}
    return {
        "org_name": config.org_name,
        "organization": config.org_name,
        "bypass_okta_mfa": config.bypass_okta_mfa,
        **{name: value for name, value in optional.items() if value is not None},
        **config.token.describe(),
    }


PATHS = CONFIG.paths(
    "config",
    fields={**_FIELDS, **TOKEN_FIELDS, **declare_token_aliases("policies")},
    describe=_describe_config,
    build_record=update_config,
    has_create=True,
    keeps_omitted_fields=True,
    help="Configure the Okta organization and the token parameters.",
)
