"""The configuration of a gcp mount: credentials, endpoints and identity aliases."""

import re
from functools import partial
from typing import Any, Final

from strongroom_node.auth.gcp.engine import GCPAuthEngine
from strongroom_node.auth.gcp.records import CONFIG, ENDPOINTS, GCE_METADATA, IAM_METADATA, ROLE_ID, Config
from strongroom_node.sdk.cloud.gcp.mount import CONSTANT_RESPONSE_FIELDS, CREDENTIAL_FIELDS, NO_FEDERATION_RESPONSE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Ignored, KeyValue, StringList, Text
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.web import parse_base_url

_ALIAS_CHOICES: Final = {"iam_alias": (ROLE_ID, "unique_id"), "gce_alias": (ROLE_ID, "instance_id")}
_METADATA_CHOICES: Final = {"iam_metadata": IAM_METADATA, "gce_metadata": GCE_METADATA}
_GOOGLE_ORIGIN: Final = re.compile(r"https://([a-z0-9-]+\.)+googleapis\.com(:443)?", re.ASCII | re.IGNORECASE)
"""Matches the origins of Google's APIs, including those for Private Google Access and Private Service Connect.

A URL with a path does not match, because the path could select another API.
"""
_KEY_FIELDS: Final = {
    "client_email": Text("Service account of the configured key."),
    "client_id": Text("Unique ID of the key's service account."),
    "private_key_id": Text("ID of the configured key."),
    "project_id": Text("Project of the key's service account."),
}


def _describe_config(config: Config) -> dict[str, Any]:
    """Return the configuration without the private key."""
    data = {name: getattr(config, name) for name in (*_ALIAS_CHOICES, *_METADATA_CHOICES)}
    data |= {name: value for name in _KEY_FIELDS if (value := getattr(config.credentials, name, ""))}
    if config.custom_endpoint:
        data["custom_endpoint"] = config.custom_endpoint
    return data | config.schedule.describe() | NO_FEDERATION_RESPONSE


def _merge_endpoints(before: dict[str, str], changes: dict[str, str]) -> dict[str, str]:
    """Return the endpoints with the changes applied; an empty URL restores the default. Raises BadRequest."""
    for service, url in changes.items():
        if service not in ENDPOINTS:
            raise BadRequest(f'invalid custom endpoint type "{service[:64]}": use one of {", ".join(ENDPOINTS)}')
        try:
            parse_base_url(url or ENDPOINTS[service])
        except ValueError:
            raise BadRequest(f"custom_endpoint {service} must be a URL such as {ENDPOINTS[service]}") from None
    return {service: url for service, url in (before | changes).items() if url}


def _list_token_recipients(config: Config) -> set[str]:
    """Return the endpoints outside Google that receive the mount's access tokens. `api` serves only public keys."""
    urls = (config.get_endpoint(service) for service in ENDPOINTS if service != "api")
    return {url for url in urls if not _GOOGLE_ORIGIN.fullmatch(url)}


def _require_credentials_for_custom_endpoints(request: Request, before: Config, after: Config) -> None:
    """Raise BadRequest if a custom endpoint would receive access tokens for credentials that the caller lacks."""
    recipients = _list_token_recipients(after)
    if not recipients or request.get("credentials"):
        return
    if request.has("credentials") or before.credentials is None:
        raise BadRequest(
            "the node's own identity is used only with https://NAME.googleapis.com: change custom_endpoint, or set "
            "credentials"
        )
    if not recipients <= _list_token_recipients(before):
        raise BadRequest(
            "custom_endpoint has a new URL outside googleapis.com: provide credentials too, because the stored ones "
            "are never used with another host"
        )


def update_config(request: Request, before: Config) -> Config:
    """Apply the request's fields. The value `default` resets a metadata list. Raises BadRequest."""
    defaults: dict[str, Any] = {
        name: names for name, names in _METADATA_CHOICES.items() if request.get(name) == ["default"]
    }
    defaults |= {name: ROLE_ID for name in _ALIAS_CHOICES if request.get(name) == ""}
    endpoints = _merge_endpoints(before.custom_endpoint, request.get("custom_endpoint", {}))
    config = apply_request_fields(before, request, custom_endpoint=endpoints, **defaults)
    _require_credentials_for_custom_endpoints(request, before, config)
    for name, choices in _ALIAS_CHOICES.items():
        if getattr(config, name) not in choices:
            raise BadRequest(f"invalid {name}: must be one of {', '.join(choices)}")
    for name, names in _METADATA_CHOICES.items():
        if not set(getattr(config, name)).issubset(names):
            raise BadRequest(f"{name} contains an unavailable field, please select from {', '.join(names)}")
    return config


async def _write_config(engine: GCPAuthEngine, request: Request) -> Response | None:
    return await engine.write_config(request, Config(), partial(update_config, request))


PATHS = CONFIG.paths(
    "config",
    fields={
        **CREDENTIAL_FIELDS,
        "iam_alias": Text(
            "Source of the alias name for iam roles: role_id or unique_id.", options=("role_id", "unique_id")
        ),
        "gce_alias": Text(
            "Source of the alias name for gce roles: role_id or instance_id.", options=("role_id", "instance_id")
        ),
        "iam_metadata": StringList("Metadata fields for the tokens and aliases of iam roles."),
        "gce_metadata": StringList("Metadata fields for the tokens and aliases of gce roles."),
        "custom_endpoint": KeyValue("URLs that replace Google's endpoints, by service: api, iam, crm or compute."),
        "google_certs_endpoint": Ignored("use custom_endpoint.", deprecated=True),
    },
    describe=_describe_config,
    response_fields={**_KEY_FIELDS, **CONSTANT_RESPONSE_FIELDS},
    write=_write_config,
    keeps_omitted_fields=True,
    help="Configure the credentials for calls to GCP, and identity aliases.",
)
