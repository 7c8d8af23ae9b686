"""Configure the tenant, the audience and the credentials for Resource Manager."""

from typing import Any, Final

from strongroom_node.auth.azure.engine import CONFIG, AzureAuthEngine, Config
from strongroom_node.sdk.cloud.azure.mount import CONFIG_FIELDS, CONFIG_RESPONSE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Int, SignedDuration, Text
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

RETRIES_MAX: Final = 100
"""Upper limit of `max_retries`. More retries cannot fit into the request timeout of 90 seconds."""

_NANOSECONDS_PER_SECOND: Final = 1_000_000_000


class _Delay(SignedDuration):
    """A duration field that also accepts nanoseconds, so that a value that was read can be written back.

    Reads return nanoseconds because Terraform expects them.
    """

    __slots__ = ()

    def coerce(self, value: Any) -> Any:
        is_nanoseconds = isinstance(value, int) and _NANOSECONDS_PER_SECOND <= abs(value) < 1 << 63
        return SignedDuration.coerce(self, value // _NANOSECONDS_PER_SECOND if is_nanoseconds else value)


def _describe_config(config: Config) -> dict[str, Any]:
    delays = {name: int(getattr(config, name)) * _NANOSECONDS_PER_SECOND for name in ("retry_delay", "max_retry_delay")}
    return config.describe() | delays | {"resource": config.resource, "max_retries": config.max_retries}


async def _write_config(engine: AzureAuthEngine, request: Request) -> Response | None:
    """Update the configuration, without calling Azure."""

    def validate(config: Config) -> None:
        if config.max_retries > RETRIES_MAX:
            raise BadRequest(f"max_retries must be at most {RETRIES_MAX}")
        engine.get_credentials(config)  # raises BadRequest if they are incomplete
        engine.require_setting(config, "resource")

    await engine.write_config(request, Config(), validate)
    return None


PATHS = CONFIG.paths(
    "config",
    fields={
        **CONFIG_FIELDS,
        "resource": Text("Audience that tokens must have, such as https://management.azure.com/.", common=True),
        "max_retries": Int("Maximum number of retries of a throttled or failed Azure API call.", default=3),
        "retry_delay": _Delay("Delay before the first retry. It doubles with each retry.", default=4),
        "max_retry_delay": _Delay("Maximum delay between retries.", default=60),
    },
    describe=_describe_config,
    write=_write_config,
    delete=AzureAuthEngine.delete_config,
    has_create=True,
    response_fields=CONFIG_RESPONSE,
    keeps_omitted_fields=True,
    help="Configure the tenant and the audience of tokens, and the credentials for Azure.",
)
