"""Configure the subscription and the credentials of the Azure engine."""

from typing import Any, Final

from strongroom_node.engines.azure.engine import CONFIG, AzureSecretsEngine, Config
from strongroom_node.sdk.cloud.azure.mount import CONFIG_FIELDS, CONFIG_RESPONSE, ID_CHARACTERS_MAX
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import with_whole_seconds
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

_UNCONFIGURED_RESPONSE: Final[dict[str, Any]] = {
    **dict.fromkeys(("subscription_id", "tenant_id", "client_id", "environment"), ""),
    "root_password_ttl": 0,
}
"""The response of an unconfigured mount. Vault returns empty fields, not a 404; hvac's tests expect exactly these."""


async def _read_config(engine: AzureSecretsEngine, _request: Request) -> Response | None:
    config = CONFIG.get(engine.view)
    # A client that writes `_UNCONFIGURED_RESPONSE` back stores `Config(root_password_ttl=0)`.
    if config is None or config == Config(root_password_ttl=0):
        return Response(data=dict(_UNCONFIGURED_RESPONSE))
    return Response(data=with_whole_seconds({"subscription_id": config.subscription_id, **config.describe()}))


async def _write_config(engine: AzureSecretsEngine, request: Request) -> Response | None:
    """Update the configuration, and warn about each field that an environment variable overrides."""
    config = await engine.write_config(request, Config())
    environment_variables = engine.variables
    warnings = [
        f"{name} has no effect, because {variable} is set in the server's environment"
        for name, variable in environment_variables.items()
        if getattr(config, name) not in {"", engine.get_setting(config, name)}
    ]
    return Response(warnings=warnings) if warnings else None


PATHS = (
    Path(
        "config",
        fields={
            "subscription_id": Text("Subscription of the Azure roles.", max_length=ID_CHARACTERS_MAX, common=True),
            **CONFIG_FIELDS,
        },
        read=_read_config,
        update=_write_config,
        delete=AzureSecretsEngine.delete_config,
        exists=CONFIG.exists,
        response_fields=CONFIG_RESPONSE,
        setting=True,
        allowed_during_takeover_hold=True,
        keeps_omitted_fields=True,
        help="Configure the subscription, and the credentials with which the engine calls Azure.",
    ),
)
