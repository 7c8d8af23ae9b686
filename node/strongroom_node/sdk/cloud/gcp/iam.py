"""Calls to GCP's IAM API for service accounts and their keys.

URLs name the project whenever it is known: with the wildcard `-`, GCP reports a missing object as 403 instead of 404.
"""

from datetime import datetime
from typing import Final, NamedTuple

import msgspec

from strongroom_node.sdk.cloud.gcp.client import (
    IAM,
    GCPClient,
    ServiceAccountKey,
    build_api_url,
    convert_response,
    parse_key_file,
)
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.cloud.tokens import TokenCache
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable
from strongroom_node.sdk.parsing.encoding import decode_base64

KEYS_MAX: Final = 10
"""GCP's limit on the user-managed keys of a service account."""
KEY_ALGORITHM: Final = "KEY_ALG_RSA_2048"
KEY_TYPE: Final = "TYPE_GOOGLE_CREDENTIALS_FILE"
ANY_PROJECT: Final = "-"
ACCOUNT_DOMAIN: Final = ".iam.gserviceaccount.com"


class AccountName(NamedTuple):
    """A service account's project, and its email or unique ID. `api_url` is the URL of the IAM API."""

    project: str
    email: str
    api_url: str = IAM

    def build_url(self, *segments: str) -> str:
        """Build the URL of the account, or of something below it."""
        return build_api_url(self.api_url, "projects", self.project, "serviceAccounts", self.email, *segments)


class ServiceAccount(msgspec.Struct, frozen=True, rename="camel"):
    """A service account, as the API describes it."""

    email: str
    project_id: str
    unique_id: str
    description: str = ""
    disabled: bool = False


class KeyResource(msgspec.Struct, frozen=True, rename="camel"):
    """A key, as the API describes it. Only the response to its creation has the private part, in base64."""

    name: str
    key_algorithm: str = ""
    key_origin: str = ""
    valid_after_time: datetime | None = None
    private_key_type: str = ""
    private_key_data: str = ""
    valid_before_time: datetime | None = None

    @property
    def id(self) -> str:
        """Return the key's ID."""
        return self.name.rpartition("/")[2]

    def __repr__(self) -> str:
        """Omit the private key."""
        return f"<KeyResource {self.name}>"


def locate_account(email: str, default_project: str = "", api_url: str = IAM) -> AccountName:
    """Return an account's resource name. The project is taken from the email, or else is `default_project`.

    The emails of default service accounts do not name their project, and neither do unique IDs.
    """
    domain = email.partition("@")[2]
    project = domain.removesuffix(ACCOUNT_DOMAIN)
    # The email does not contain the exact ID of a domain-scoped project: `example.com:name` becomes `name.example.com`.
    has_project = project != domain and "." not in project
    return AccountName(project if has_project else default_project or ANY_PROJECT, email, api_url)


def is_not_found(error: CloudError) -> bool:
    """Return whether the object does not exist, or has not replicated yet."""
    return error.status == 404


def may_be_propagating(error: CloudError) -> bool:
    """Return whether an error can mean that a new account has not replicated yet.

    Even with the project in the URL, GCP may then claim a missing permission, or reject the account as an argument.
    """
    is_account_unknown = "may not exist" in error.reason if error.status == 403 else "does not exist" in error.reason
    return is_not_found(error) or (error.status in {400, 403} and is_account_unknown)


def may_be_key_limit_error(error: CloudError) -> bool:
    """Return whether the creation of a key may have failed because the account has `KEYS_MAX` keys."""
    return error.code in {"FAILED_PRECONDITION", "RESOURCE_EXHAUSTED"}


async def fetch_account(gcp: GCPClient, account: AccountName) -> ServiceAccount:
    """Read a service account. Raises CloudError."""
    response = await gcp.call("GET", account.build_url(), operation=f"read the account {account.email}")
    return convert_response(response, ServiceAccount)


async def create_key(
    gcp: GCPClient, account: AccountName, algorithm: str = KEY_ALGORITHM, key_type: str = KEY_TYPE
) -> KeyResource:
    """Create a key. Raises CloudError."""
    body = {"keyAlgorithm": algorithm, "privateKeyType": key_type}
    response = await gcp.call(
        "POST", account.build_url("keys"), operation=f"create a key of {account.email}", json=body
    )
    return convert_response(response, KeyResource)


def parse_created_key(key: KeyResource) -> ServiceAccountKey:
    """Parse the key file in the response to a key's creation. Raises SystemUnreachable."""
    try:
        return parse_key_file(decode_base64(key.private_key_data).decode())
    except ValueError, BadRequest:
        raise SystemUnreachable(f"GCP sent an invalid key file for the key {key.id}") from None


async def list_keys(gcp: GCPClient, account: AccountName) -> list[KeyResource]:
    """List the keys that count against `KEYS_MAX`. The API returns them in one page. Raises CloudError."""
    operation, query = f"list the keys of {account.email}", {"keyTypes": "USER_MANAGED"}
    response = await gcp.call("GET", account.build_url("keys"), operation=operation, query=query)
    return convert_response(response.get("keys", []), list[KeyResource])


async def has_key(gcp: GCPClient, account: AccountName, key_id: str) -> bool:
    """Return whether a key exists in GCP. Raises CloudError."""
    try:
        await gcp.call("GET", account.build_url("keys", key_id), operation=f"read a key of {account.email}")
    except CloudError as error:
        if await _is_key_missing(gcp, account, key_id, error):
            return False
        raise
    return True


async def delete_key(gcp: GCPClient, account: AccountName, key_id: str, *, tokens: TokenCache | None = None) -> bool:
    """Delete a key, and return whether GCP found it. `tokens` overrides the client's cache. Raises CloudError."""
    url, operation = account.build_url("keys", key_id), f"delete a key of {account.email}"
    try:
        await gcp.rest.call("DELETE", url, operation=operation, tokens=tokens or gcp.tokens)
    except CloudError as error:
        if is_not_found(error) or (tokens is None and await _is_key_missing(gcp, account, key_id, error)):
            return False
        raise
    return True


async def _is_key_missing(gcp: GCPClient, account: AccountName, key_id: str, error: CloudError) -> bool:
    """Return whether a call failed because the key or its account does not exist.

    GCP may report that as 403, like a missing permission. Trusting the status could delete the lease of a valid key, so
    a 403 is confirmed by reading the account and listing its keys.
    """
    if error.status != 403:
        return is_not_found(error)
    try:
        await fetch_account(gcp, account)
        return all(key.id != key_id for key in await list_keys(gcp, account))
    except CloudError as lookup_error:
        return is_not_found(lookup_error)
