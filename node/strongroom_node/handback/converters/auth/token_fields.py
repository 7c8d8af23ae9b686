"""The `token_*` parameters, which the roles and users of all auth methods share."""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_node.takeover.converters.core.mounts import TOKEN_TYPES
from strongroom_node.takeover.errors import Omitted

_PARAMS: Final = Layout(
    TokenParams,
    copied="bound_cidrs=token_bound_cidrs no_default_policy=token_no_default_policy num_uses=token_num_uses "
    "strictly_bind_ip=token_strictly_bind_ip alias_custom_metadata=alias_metadata",
    durations="explicit_max_ttl=token_explicit_max_ttl max_ttl=token_max_ttl period=token_period ttl=token_ttl",
    custom="policies policies_as_given type replaced",
)


def encode_token_params(
    mount: HandbackMount, item: HandbackItem, params: TokenParams, stored_as: Mapping[str, str] | None = None
) -> dict[str, Any]:
    """Return the target's fields for the token parameters. Raises Omitted if it cannot enforce one.

    A parameter that was set through its deprecated name is stored under that name too, so that a read returns both.
    `stored_as` maps the deprecated names that the record stores in another spelling.
    """
    if params.strictly_bind_ip and not mount.handback.is_openbao:
        raise Omitted("Vault cannot enforce its token_strictly_bind_ip")
    if params.alias_custom_metadata and mount.handback.is_openbao:
        item.report_change("OpenBao has no alias_metadata, so new aliases lack it")
    token_type = _select_token_type(params, mount.entry.config.token_type)
    if token_type != params.type:
        item.report_change(f"its token_type becomes {token_type}, which is what it issued")
    fields = _PARAMS.encode(params)
    fields["token_policies"] = params.describe()["token_policies"]
    fields["token_type"] = TOKEN_TYPES.index(token_type)
    return fields | {(stored_as or {}).get(name, name): fields[f"token_{name}"] for name in params.replaced}


def _select_token_type(params: TokenParams, mount_token_type: str) -> str:
    """Return a type that the target accepts in a role, and with which it counts the uses that we counted."""
    token_type = params.type if params.type == "default" else params.type.removeprefix("default-")
    is_batch = token_type == "batch" or (token_type == "default" and mount_token_type == "default-batch")
    return "service" if params.num_uses and is_batch else token_type
