"""The passwords (client secrets) of an Entra ID application."""

from functools import partial
from typing import Any, Final, NamedTuple

from strongroom_node.sdk.cloud.azure import AzureClient, quote_segment, require_text
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.timestamps import format_micros, micros

CONFLICT_TIMEOUT_SECONDS: Final = 20.0
"""How long a removal is retried while another change of the application is in progress."""


class NewPassword(NamedTuple):
    """A password's ID and its secret, which Azure returns only once."""

    key_id: str
    secret: str

    def __repr__(self) -> str:
        """Omit the secret."""
        return f"<NewPassword {self.key_id}>"


def is_conflict(error: CloudError) -> bool:
    """Return whether a call failed only because of a concurrent change of the same object."""
    return error.code == "Directory_ConcurrencyViolation"


async def add_password(client: AzureClient, object_id: str, name: str, expires_at: float) -> NewPassword:
    """Add a password to an application with one call. `expires_at` is in Unix seconds."""
    password = {"displayName": name, "endDateTime": format_micros(micros(int(expires_at)))}
    path = f"/applications/{quote_segment(object_id)}/addPassword"
    response = await client.call_graph("POST", path, operation="add a password", json={"passwordCredential": password})
    return NewPassword(require_text(response, "keyId"), require_text(response, "secretText"))


def parse_passwords(application: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the descriptions of an application's passwords, each with a `keyId`."""
    passwords = application.get("passwordCredentials")
    return (
        [each for each in passwords if isinstance(each, dict) and "keyId" in each]
        if isinstance(passwords, list)
        else []
    )


async def find_passwords(client: AzureClient, object_id: str, name: str) -> list[str]:
    """Return the key IDs of the passwords with a display name. A deleted application has none."""
    path = f"/applications/{quote_segment(object_id)}"
    application = await client.find_graph(path, operation="read an application")
    return [str(each["keyId"]) for each in parse_passwords(application or {}) if each.get("displayName") == name]


async def remove_password(client: AzureClient, object_id: str, name: str, key_id: str) -> bool:
    """Remove a password, and return whether Azure had it.

    Without `key_id`, the response to `add_password` was lost, and the password is found by its random name.
    """
    is_removed = False
    path = f"/applications/{quote_segment(object_id)}/removePassword"
    for each in [key_id] if key_id else await find_passwords(client, object_id, name):
        options = {"operation": "remove a password", "json": {"keyId": each}, "is_idempotent": True}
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
