"""The passwords (client secrets) of an Entra ID application."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, NamedTuple

from strongroom_node.sdk.cloud.azure.client import CONFLICT_CODE, AzureClient, quote_segment, require_text
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.parsing.timestamps import format_rfc3339

CONFLICT_TIMEOUT_SECONDS: Final = 20.0
"""How long a removal is retried while another change of the application is in progress."""


class NewPassword(NamedTuple):
    """A password's ID and its secret, which Azure returns only once.

    `has_duplicates` is true if earlier failed attempts may have added passwords with the same name. The secrets of
    those passwords are lost.
    """

    key_id: str
    secret: str
    has_duplicates: bool = False

    def __repr__(self) -> str:
        """Omit the secret."""
        return f"<NewPassword {self.key_id}>"


def is_conflict(error: CloudError) -> bool:
    """Return whether a call failed only because of a concurrent change of the same object."""
    return error.code == CONFLICT_CODE


async def add_password(client: AzureClient, object_id: str, name: str, expires_at: float) -> NewPassword:
    """Add a password to an application, without retries. `expires_at` is in Unix seconds."""
    password = {"displayName": name, "endDateTime": format_rfc3339(int(expires_at))}
    path = f"/applications/{quote_segment(object_id)}/addPassword"
    response = await client.call_graph("POST", path, operation="add a password", json={"passwordCredential": password})
    return NewPassword(require_text(response, "keyId"), require_text(response, "secretText"))


async def retry_add_password(
    client: AzureClient, add: Callable[[], Awaitable[NewPassword]], *, is_pending: Callable[[CloudError], bool]
) -> NewPassword:
    """Retry a call of `add_password` after server errors, and after errors for which `is_pending` is true."""
    deadline = client.rest.compute_deadline()

    async def attempt(is_retry: bool) -> NewPassword:
        password = await client.rest.retry_until_consistent(add, is_pending=is_pending, deadline=deadline)
        return password._replace(has_duplicates=is_retry)

    return await client.rest.retry_unknown_outcomes(attempt)


async def remove_duplicates(client: AzureClient, object_id: str, name: str, key_id: str) -> None:
    """Remove all passwords whose display name is `name`, except the one with `key_id`."""
    for duplicate_id in await find_passwords(client, object_id, name):
        if duplicate_id != key_id:
            await remove_password(client, object_id, name, duplicate_id)


def parse_passwords(application: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the descriptions of an application's passwords, each with a `keyId`."""
    passwords = application.get("passwordCredentials")
    return (
        [password for password in passwords if isinstance(password, dict) and "keyId" in password]
        if isinstance(passwords, list)
        else []
    )


async def find_passwords(client: AzureClient, object_id: str, name: str) -> list[str]:
    """Return the key IDs of the passwords with a display name. A deleted application has none."""
    path = f"/applications/{quote_segment(object_id)}"
    application = await client.find_graph_object(path, operation="read an application")
    return [
        str(password["keyId"]) for password in parse_passwords(application or {}) if password.get("displayName") == name
    ]


async def remove_password(client: AzureClient, object_id: str, name: str, key_id: str) -> bool:
    """Remove a password, and return whether Azure had it.

    `key_id` is empty if the response to `add_password` was lost. The password is then found by its random name.
    """
    is_removed = False
    path = f"/applications/{quote_segment(object_id)}/removePassword"
    for password_id in [key_id] if key_id else await find_passwords(client, object_id, name):
        options = {"operation": "remove a password", "json": {"keyId": password_id}, "is_idempotent": True}
        deadline = client.rest.compute_deadline(CONFLICT_TIMEOUT_SECONDS)
        try:
            call = partial(client.call_graph, "POST", path, **options)
            await client.rest.retry_until_consistent(call, is_pending=is_conflict, deadline=deadline)
        except CloudError as error:
            if error.status != 404 and "No password credential found" not in error.reason:
                raise
        else:
            is_removed = True
    return is_removed
