"""Configure the connection to the LDAP directory."""

from typing import Any, Final

import msgspec

from strongroom_node.auth.ldap.engine import CONFIG, Config, LDAPEngine
from strongroom_node.sdk.enterprise import NO_SCHEDULED_ROTATION, SCHEDULED_ROTATION_FIELDS
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Field, Text
from strongroom_node.sdk.internal.field_aliases import declare_token_aliases
from strongroom_node.sdk.internal.list_fields import CommaSeparatedText
from strongroom_node.sdk.internal.recipients import Recipient, require_sudo_for_new_recipients
from strongroom_node.sdk.ldap.settings import FIELDS, check_group_filter, parse_settings
from strongroom_node.sdk.ldap.tls import list_recipients, require_tls_for_certificates
from strongroom_node.sdk.password_policies import check_password_policy
from strongroom_node.sdk.records import RecordCheck, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.sdk.token_fields import TOKEN_FIELDS, parse_token_params

_METHOD_FIELDS: Final[dict[str, Field]] = {
    "password_policy": Text("Password policy for `config/rotate-root`.", values_from="/sys/policies/password"),
    "rotation_url": CommaSeparatedText("Server on which `config/rotate-root` changes the password; `url` by default."),
    "schema": Text(
        "How `config/rotate-root` changes the password: openldap, or ad for Active Directory.",
        options=("openldap", "ad"),
    ),
    "enable_samaccountname_login": Bool("Match sAMAccountName when `upndomain` is set. Always enabled."),
}


def _describe_config(config: Config) -> dict[str, Any]:
    """Return the configuration without passwords and private keys."""
    fields = {name: getattr(config, name) for name in _METHOD_FIELDS}
    return {**config.settings.describe(), **fields, **NO_SCHEDULED_ROTATION, **config.token.describe()}


def update_config(before: Config | None, request: Request) -> Config:
    """Return the configuration updated with the request's fields. Raise BadRequest if the result is invalid."""
    before = before or Config()
    config = apply_request_fields(
        before,
        request,
        settings=parse_settings(request, before.settings),
        token=parse_token_params(request, before.token),
        schema=request.get("schema", before.schema) or "openldap",
    )
    if config.schema not in {"openldap", "ad"}:
        raise BadRequest("schema must be openldap or ad")
    if config.rotation_url:
        try:
            msgspec.structs.replace(config.settings, url=config.rotation_url).addresses()
        except ValueError:
            raise BadRequest("rotation_url must be a URL such as ldap://host:389 or ldaps://host") from None
    if request.has("bindpass"):  # this discards `next_bindpass`, the new password of an unfinished rotation
        return msgspec.structs.replace(config, next_bindpass="")
    if config.settings.bindpass:
        require_sudo_for_new_recipients(request, _list_all_recipients(before), _list_all_recipients(config), "bindpass")
    return config


def _list_all_recipients(config: Config) -> list[Recipient]:
    return list_recipients(config.settings, config.rotation_url)


async def write(engine: LDAPEngine, request: Request) -> Response | None:
    """Update the provided fields, without testing them against the directory."""
    config = await CONFIG.update_from_request(engine, request, RECORD_CHECK.wrap_builder(update_config))
    warnings = (check_group_filter(config.settings), check_password_policy(engine.system, config.password_policy))
    return build_warning_response("; ".join(filter(None, warnings))) if any(warnings) else None


RECORD_CHECK: Final = RecordCheck(
    "config", CONFIG, lambda config: require_tls_for_certificates(config.settings, config.rotation_url)
)

PATHS = CONFIG.paths(
    "config",
    fields={
        **FIELDS,
        **_METHOD_FIELDS,
        **SCHEDULED_ROTATION_FIELDS,
        **TOKEN_FIELDS,
        **declare_token_aliases("policies"),
    },
    describe=_describe_config,
    write=write,
    response_fields=SCHEDULED_ROTATION_FIELDS,
    keeps_omitted_fields=True,
    help="Configure the LDAP connection and the token parameters.",
    form_sections={"User search": "user* discoverdn upndomain enable_sam* case_*", "Group search": "*group*"},
)
