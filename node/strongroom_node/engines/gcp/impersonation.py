"""Impersonated accounts, which need no key, because the mount requests their access tokens with its own credentials."""

from datetime import datetime
from typing import Any, Final

import msgspec

from strongroom_node.engines.gcp.engine import GCPSecretsEngine
from strongroom_node.engines.gcp.fields import (
    EMAIL_FIELD,
    SCOPES_FIELD,
    fetch_existing_account,
    read_email,
    read_scopes,
)
from strongroom_node.engines.gcp.records import IMPERSONATED_ACCOUNTS, Config, ImpersonatedAccount
from strongroom_node.engines.gcp.tokens import build_token_response, declare_token_path
from strongroom_node.sdk.cloud.gcp.client import convert_response
from strongroom_node.sdk.cloud.gcp.iam import ANY_PROJECT, AccountName
from strongroom_node.sdk.connections import OPERATION_CREATE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Duration, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

CREDENTIALS_API: Final = "https://iamcredentials.googleapis.com/v1"
TTL_SECONDS_DEFAULT: Final = 3600.0
"""Default token TTL. It is also GCP's maximum, unless an organization policy raises that to `TTL_SECONDS_MAX`."""
TTL_SECONDS_MAX: Final = 12 * 3600.0


class _GeneratedToken(msgspec.Struct, rename="camel"):
    access_token: str
    expire_time: datetime


async def _write_account(engine: GCPSecretsEngine, request: Request) -> Response | None:
    name = IMPERSONATED_ACCOUNTS.key(request)
    async with engine.lock(IMPERSONATED_ACCOUNTS.prefix + name):
        previous = IMPERSONATED_ACCOUNTS.get(engine.view, name) or ImpersonatedAccount(project="", email="")
        email, scopes = read_email(request, previous.email), read_scopes(request, previous.token_scopes)
        if (ttl := request.get("ttl", previous.ttl)) > TTL_SECONDS_MAX:
            raise BadRequest("ttl cannot exceed 12 hours, which is GCP's limit")
        with engine.track_request(OPERATION_CREATE):
            existing = await fetch_existing_account(engine, email, previous.project)
        account = ImpersonatedAccount(project=existing.project_id, email=existing.email, token_scopes=scopes, ttl=ttl)
        await IMPERSONATED_ACCOUNTS.update_from_request(engine, request, lambda _previous, _request: account)
    return None


def _describe_account(account: ImpersonatedAccount) -> dict[str, Any]:
    account_fields = {"service_account_email": account.email, "service_account_project": account.project}
    return {**account_fields, "token_scopes": account.token_scopes, "ttl": account.ttl}


def compute_lifetime(account: ImpersonatedAccount, config: Config) -> float:
    """Return an access token's lifetime in seconds.

    An account without a `ttl` uses the mount's `ttl`, capped at one hour. The cap is needed because the mount's `ttl`
    also applies to service account keys, and may be longer than GCP allows for a token.
    """
    requested = account.ttl or min(config.ttl or TTL_SECONDS_DEFAULT, TTL_SECONDS_DEFAULT)
    return max(1.0, min(requested, config.max_ttl or TTL_SECONDS_DEFAULT))


async def _issue_token(engine: GCPSecretsEngine, request: Request) -> Response | None:
    account = IMPERSONATED_ACCOUNTS.find(engine, request)
    if account is None:
        raise BadRequest(f'impersonated-account "{IMPERSONATED_ACCOUNTS.key(request)}" does not exist')
    lifetime = compute_lifetime(account, engine.get_config())
    url = AccountName(ANY_PROJECT, account.email, CREDENTIALS_API).build_url() + ":generateAccessToken"
    body = {"scope": account.token_scopes, "lifetime": f"{lifetime:.0f}s"}
    with engine.track_request("login"):
        document = await engine.gcp.call(
            "POST", url, operation=f"impersonate {account.email}", json=body, is_idempotent=True
        )
        token = convert_response(document, _GeneratedToken)
    response = build_token_response(token.access_token, token.expire_time.timestamp(), engine.system.now())
    if account.ttl > lifetime:
        response.warn(f"the account's ttl is capped at {lifetime:.0f} s; raise max_ttl in config for longer tokens")
    return response


PATHS = (
    *IMPERSONATED_ACCOUNTS.paths(
        "impersonated-account/{name}",
        fields={
            "name": Text("Name of the impersonated account."),
            "service_account_email": EMAIL_FIELD,
            "token_scopes": SCOPES_FIELD,
            "ttl": Duration("TTL of the access tokens. Default: the mount's ttl, capped at one hour."),
        },
        describe=_describe_account,
        response_fields={"service_account_project": Text("Project of the service account.")},
        write=_write_account,
        has_create=True,
        allowed_during_takeover_hold=True,
        help="Manage impersonated accounts, which issue access tokens without a key.",
        list_help="List impersonated accounts.",
    ),
    Path(
        "impersonated-accounts", fields=PAGE_FIELDS, list=IMPERSONATED_ACCOUNTS.list, help="List impersonated accounts."
    ),
    declare_token_path("impersonated-account/{name}/token", "impersonated-account", _issue_token),
)
