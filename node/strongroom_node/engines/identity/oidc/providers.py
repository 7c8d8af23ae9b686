"""`oidc/provider`: management and discovery of OIDC providers."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

import msgspec

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.oidc import keyring, template
from strongroom_node.engines.identity.oidc.issuer import (
    EXPLICIT_ISSUER_WARNING,
    resolve_issuer_url,
    validate_issuer_url,
)
from strongroom_node.engines.identity.oidc.jws import ALGORITHMS
from strongroom_node.engines.identity.oidc.records import WILDCARD, OIDCProvider
from strongroom_node.engines.identity.oidc.store import CLIENTS, OPENID, PROVIDERS, SCOPES
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.fields import StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_plain_response, listing


def find_provider(engine: IdentityEngine, name: str) -> OIDCProvider | None:
    """Return the provider with this name, or None."""
    return PROVIDERS.get(engine.store.oidc, name)


def build_issuer_url(engine: IdentityEngine, name: str, provider: OIDCProvider) -> str:
    """Return a provider's issuer URL."""
    return resolve_issuer_url(engine, provider.issuer, f"/provider/{name}")


def _update_provider(before: OIDCProvider | None, request: Request) -> OIDCProvider:
    """Return the provider updated with the request's fields. Raise BadRequest for an invalid issuer."""
    provider = apply_request_fields(before or OIDCProvider(), request)
    return OIDCProvider(
        issuer=validate_issuer_url(provider.issuer),
        allowed_client_ids=tuple(dict.fromkeys(provider.allowed_client_ids)),
        scopes_supported=tuple(dict.fromkeys(provider.scopes_supported)),
    )


async def write(engine: IdentityEngine, request: Request) -> Response | None:
    """Create a provider, or update the provided fields."""
    after = await PROVIDERS.update_from_request(engine, request, _update_provider)
    warnings = [
        *([EXPLICIT_ISSUER_WARNING] if request.get("issuer") else []),
        *_iter_duplicate_claim_warnings(engine, after),
    ]
    return Response(warnings=warnings) if warnings else None


def _iter_duplicate_claim_warnings(engine: IdentityEngine, provider: OIDCProvider) -> Iterator[str]:
    """Yield a warning for each claim that several scopes produce. A login cannot request such scopes together."""
    scopes_by_claim: dict[str, str] = {}
    for name in provider.scopes_supported:
        scope = SCOPES.get(engine.store.oidc, name)
        for claim in () if scope is None else template.validate_template(scope.template):
            if claim in scopes_by_claim:
                yield (
                    f'scopes "{scopes_by_claim[claim]}" and "{name}" both set the claim "{claim}": '
                    "request only one of them"
                )
            scopes_by_claim.setdefault(claim, name)


def _describe_provider(engine: IdentityEngine, name: str, provider: OIDCProvider) -> dict[str, Any]:
    return {**msgspec.structs.asdict(provider), "issuer": build_issuer_url(engine, name, provider)}


async def read(engine: IdentityEngine, request: Request) -> Response | None:
    """Read a provider's settings."""
    provider = PROVIDERS.find(engine, request)
    return None if provider is None else Response(data=_describe_provider(engine, request.fields["name"], provider))


async def list_names(engine: IdentityEngine, request: Request) -> Response | None:
    """List providers with their settings. With `allowed_client_id`, list only those that this client may use."""
    client_id = request.get("allowed_client_id", "")
    names = PROVIDERS.names(engine.store.oidc, *request.page)
    named_providers = ((name, find_provider(engine, name)) async for name in iter_time_sliced(names))
    key_info = {
        name: pre_encode_if_many_records(_describe_provider(engine, name, provider), len(names))
        async for name, provider in named_providers
        if provider is not None and (not client_id or provider.allows_client(client_id))
    }
    return listing(list(key_info), key_info)


# --- discovery endpoints for clients


def _require_provider(engine: IdentityEngine, request: Request) -> tuple[str, OIDCProvider]:
    name = request.fields["name"]
    provider = find_provider(engine, name)
    if provider is None:
        raise NotFound
    return name, provider


async def read_discovery_document(engine: IdentityEngine, request: Request) -> Response | None:
    """Return a provider's discovery document (OpenID Connect Discovery 1.0, section 3)."""
    name, provider = _require_provider(engine, request)
    issuer_url = build_issuer_url(engine, name, provider)
    ui_url = issuer_url.replace("/v1/", "/ui/vault/", 1)
    return build_plain_response(
        {
            "issuer": issuer_url,
            "jwks_uri": f"{issuer_url}/.well-known/keys",
            "authorization_endpoint": f"{ui_url}/authorize",
            "token_endpoint": f"{issuer_url}/token",
            "userinfo_endpoint": f"{issuer_url}/userinfo",
            "request_parameter_supported": False,
            "request_uri_parameter_supported": False,
            "id_token_signing_alg_values_supported": ALGORITHMS,
            "response_types_supported": ["code"],
            "scopes_supported": [*(name for name in provider.scopes_supported if name != OPENID), OPENID],
            "claims_supported": [],
            "subject_types_supported": ["public"],
            "grant_types_supported": ["authorization_code"],
            "token_endpoint_auth_methods_supported": ["none", "client_secret_basic", "client_secret_post"],
            "code_challenge_methods_supported": ["plain", "S256"],
        }
    )


async def read_jwks(engine: IdentityEngine, request: Request) -> Response | None:
    """Return the JWKS with the public keys of all clients that may use a provider."""
    _, provider = _require_provider(engine, request)
    clients = await CLIENTS.load_all(engine.store.oidc)
    key_names = {
        client.key async for client in iter_time_sliced(clients.values()) if provider.allows_client(client.client_id)
    }
    now = keyring.get_unix_time(engine)
    keys = (keyring.find_named_key(engine, name) async for name in iter_time_sliced(sorted(key_names)))
    # A key may have been deleted meanwhile.
    return build_plain_response(
        {"keys": [jwk async for key in keys if key is not None for jwk in key.iter_public_keys(now)]}
    )


_NAME: Final = Text("Name of the provider.")

_LIST_PATH, _ITEM_PATH = PROVIDERS.paths(
    "oidc/provider/{name}",
    fields={
        "name": _NAME,
        "issuer": Text("Scheme, host and port of the issuer; empty for the active node's api_addr."),
        "allowed_client_ids": StringList(f"IDs of clients that may use it; {WILDCARD} for all."),
        "scopes_supported": StringList("Names of scopes that clients may request.", values_from="oidc/scope"),
    },
    read=read,
    write=write,
    list=list_names,
    keeps_omitted_fields=True,
    help="Create, read and delete providers.",
    list_help="List the names of providers.",
    title="OIDC provider",
    columns=("issuer",),
)
_FILTER_FIELDS: Final = {"allowed_client_id": Text("List only the providers that this client may use.", query=True)}

PATHS = (
    replace(_LIST_PATH, fields={**_LIST_PATH.fields, **_FILTER_FIELDS}),
    _ITEM_PATH,
    Path(
        "oidc/provider/{name}/.well-known/openid-configuration",
        fields={"name": _NAME},
        read=read_discovery_document,
        unauthenticated=True,
        help="Read a provider's OIDC discovery document.",
    ),
    Path(
        "oidc/provider/{name}/.well-known/keys",
        fields={"name": _NAME},
        read=read_jwks,
        unauthenticated=True,
        help="Read a provider's public keys (JWKS).",
    ),
)
