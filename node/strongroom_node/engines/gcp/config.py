"""The configuration of a gcp mount: credentials and TTLs."""

from functools import partial
from typing import Any

from strongroom_node.engines.gcp.engine import GCPSecretsEngine
from strongroom_node.engines.gcp.records import CONFIG, Config
from strongroom_node.sdk.cloud.gcp.mount import CONSTANT_RESPONSE_FIELDS, CREDENTIAL_FIELDS, NO_FEDERATION_RESPONSE
from strongroom_node.sdk.fields import Duration, Text
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


async def _write_config(engine: GCPSecretsEngine, request: Request) -> Response | None:
    return await engine.write_config(request, Config(), partial(apply_request_fields, request=request))


def _describe_config(config: Config) -> dict[str, Any]:
    data = {"ttl": config.ttl, "max_ttl": config.max_ttl, "service_account_email": ""}
    return data | config.schedule.describe() | NO_FEDERATION_RESPONSE


PATHS = CONFIG.paths(
    "config",
    fields={
        **CREDENTIAL_FIELDS,
        "ttl": Duration("Default TTL of keys and of impersonated tokens."),
        "max_ttl": Duration("Maximum TTL of keys, including renewals, and of impersonated tokens."),
    },
    describe=_describe_config,
    response_fields={"service_account_email": Text("Always empty."), **CONSTANT_RESPONSE_FIELDS},
    write=_write_config,
    allowed_during_takeover_hold=True,
    keeps_omitted_fields=True,
    help="Configure the credentials for calls to GCP, and TTLs.",
)
