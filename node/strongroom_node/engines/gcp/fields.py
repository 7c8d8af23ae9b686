"""The fields that rolesets, static accounts and impersonated accounts share.

A *managed account* is a roleset or a static account. The engine manages its IAM bindings.
"""

import re
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.gcp import bindings
from strongroom_node.engines.gcp.engine import GCPSecretsEngine
from strongroom_node.engines.gcp.records import ACCESS_TOKEN, SERVICE_ACCOUNT_KEY, ManagedAccount
from strongroom_node.sdk.cloud.gcp import iam as gcp_iam
from strongroom_node.sdk.cloud.gcp.client import EMAIL
from strongroom_node.sdk.cloud.gcp.iam import ServiceAccount
from strongroom_node.sdk.cloud.rest import CONSISTENCY_TIMEOUT_SECONDS, CloudError
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, Map, StringList, Text
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

SCOPES_MAX: Final = 100
_SCOPE: Final = re.compile(r"[!#-\[\]-~]{1,256}")  # RFC 6749, section 3.3

EMAIL_FIELD: Final = Text("Email of an existing service account. It cannot be changed.", common=True)
SCOPES_FIELD: Final = StringList("OAuth scopes of the access tokens.", max_items=SCOPES_MAX, common=True)
MANAGED_ACCOUNT_FIELDS: Final[dict[str, Field]] = {
    "secret_type": Text(
        "Type of secret to generate. Default: access_token. It cannot be changed.",
        choices=(ACCESS_TOKEN, SERVICE_ACCOUNT_KEY),
        common=True,
    ),
    "bindings": Text(
        'IAM roles in HCL or JSON: resource "NAME" { roles = [...] }.',
        max_length=bindings.BINDINGS_CHARACTERS_MAX,
        common=True,
        syntax="hcl",
    ),
    "token_scopes": SCOPES_FIELD,
}
MANAGED_ACCOUNT_RESPONSE_FIELDS: Final[dict[str, Field]] = {
    "secret_type": MANAGED_ACCOUNT_FIELDS["secret_type"],
    "bindings": Map("IAM roles by resource."),
    "token_scopes": SCOPES_FIELD,
    "service_account_email": Text("Email of the service account."),
}


def read_scopes(request: Request, stored_scopes: tuple[str, ...]) -> tuple[str, ...]:
    """Return the request's scopes, or else the stored ones. Raises BadRequest if there are none."""
    scopes = tuple(request.get("token_scopes", stored_scopes))
    if not scopes:
        raise BadRequest("token_scopes must be provided for access tokens")
    if not all(_SCOPE.fullmatch(scope) for scope in scopes):
        raise BadRequest("token_scopes must be a comma-separated list of scopes, without spaces or quotes")
    return scopes


def read_email(request: Request, stored_email: str) -> str:
    """Return the request's `service_account_email`, or else the stored one, which cannot change. Raises BadRequest."""
    email = str(request.get("service_account_email", "") or stored_email)
    if stored_email and email.lower() != stored_email.lower():
        raise BadRequest("cannot update service_account_email")
    if not EMAIL.fullmatch(email):
        raise BadRequest("service_account_email is required, and must be a service account's email")
    return stored_email or email


async def fetch_existing_account(engine: GCPSecretsEngine, email: str, stored_project: str) -> ServiceAccount:
    """Read the service account behind a static or impersonated account. Raises BadRequest or CloudError.

    Without `stored_project`, this is the first read, so retry in case a new account is still propagating.
    """
    fetch = partial(gcp_iam.fetch_account, engine.gcp, engine.locate_account(email, stored_project))
    if stored_project:
        return await fetch()
    try:
        return await engine.gcp.rest.retry_until_consistent(fetch, is_pending=gcp_iam.may_be_propagating)
    except CloudError as error:
        if not gcp_iam.may_be_propagating(error):
            raise
        raise BadRequest(
            f"{error} (retried for {CONSISTENCY_TIMEOUT_SECONDS:.0f} s in case the account was still propagating)"
        ) from None


async def apply_managed_account_fields(
    engine: GCPSecretsEngine, request: Request, account: ManagedAccount
) -> tuple[ManagedAccount, list[str]]:
    """Return the account updated with the request's `MANAGED_ACCOUNT_FIELDS`, and any warnings.

    An account that is being created is passed with an empty `secret_type`.
    """
    secret_type = request.get("secret_type", "") or account.secret_type or ACCESS_TOKEN
    if secret_type not in {ACCESS_TOKEN, SERVICE_ACCOUNT_KEY}:
        raise BadRequest(f'invalid "secret_type" value: use {ACCESS_TOKEN} or {SERVICE_ACCOUNT_KEY}')
    if account.secret_type not in {"", secret_type}:
        raise BadRequest("cannot change secret_type after creation")
    scopes = read_scopes(request, account.token_scopes) if secret_type == ACCESS_TOKEN else ()
    account = replace(account, secret_type=secret_type, token_scopes=scopes)
    if request.has("bindings"):
        account = replace(
            account, bindings=await engine.system.run_blocking(bindings.parse_bindings, request.get("bindings"))
        )
    is_ignored = request.get("token_scopes") and not scopes
    return account, [f"ignoring token_scopes, only valid for the secret type {ACCESS_TOKEN}"] if is_ignored else []


def describe_managed_account(account: ManagedAccount) -> dict[str, Any]:
    """Return the response fields that rolesets and static accounts have in common."""
    fields = {"secret_type": account.secret_type, "service_account_email": account.email}
    optional = {"bindings": account.bindings, "token_scopes": account.token_scopes}
    return fields | {name: value for name, value in optional.items() if value}


def require_account(
    records: Records[ManagedAccount], engine: GCPSecretsEngine, request: Request, secret_type: str = ""
) -> ManagedAccount:
    """Return the record that a request names. Raises BadRequest unless it exists and issues this type of secret."""
    account, label = records.find(engine, request), f'{records.prefix.rstrip("/")} "{records.key(request)}"'
    if account is None:
        raise BadRequest(f"{label} does not exist")
    if secret_type not in {"", account.secret_type}:
        raise BadRequest(f"{label} has the secret type {account.secret_type}, but this path requires {secret_type}")
    return account


def build_response(warnings: Sequence[str]) -> Response | None:
    """Return the response of a write, which is empty unless there are warnings."""
    return Response(warnings=list(warnings)) if warnings else None
