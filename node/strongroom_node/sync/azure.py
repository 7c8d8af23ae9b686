"""The client of Azure Key Vault. It reads a secret's owner tag before every change.

Key Vault has no conditional writes, so it cannot protect a secret that another client creates between the two calls.
"""

import re
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from strongroom_node.sdk.cloud.azure.client import AzureClient, AzureCredentials, create_rest_client, find_environment
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.system import SystemView
from strongroom_node.sync.client import OWNER_TAG, ForeignSecret, ProviderState

TRANSITION_TIMEOUT_SECONDS: Final = 30.0
"""How long a write waits for an asynchronous deletion or recovery, which usually takes a few seconds."""

_SOFT_DELETED_CODE: Final = "ObjectIsDeletedButRecoverable"


async def create_client(settings: Mapping[str, Any], tags: dict[str, str], system: SystemView) -> KeyVaultSecrets:
    """Validate the settings and create the client. Raises BadRequest."""
    cloud = settings.get("cloud", "")
    environment = find_environment("" if cloud == "cloud" else cloud)  # Vault documents "cloud" as the default
    url = settings.get("key_vault_uri", "").lower().removesuffix("/").removesuffix(":443")
    # Any other host would receive the secrets, and an access token for its parent domain.
    if not re.fullmatch(rf"https://[a-z0-9-]{{1,63}}\.{re.escape(environment.key_vault_suffix)}", url):
        raise BadRequest(f"key_vault_uri must be https://NAME.{environment.key_vault_suffix} in {environment.name}")
    if not settings.get("client_secret"):
        system.require_host_identity("set tenant_id, client_id and client_secret")
    if any(len(key) > 512 or len(value) > 512 for key, value in tags.items()):
        raise BadRequest("custom_tags: Azure limits keys and values to 512 characters")
    fields = (settings.get(name, "") for name in ("tenant_id", "client_id", "client_secret"))
    return KeyVaultSecrets(url, AzureClient(AzureCredentials(environment, *fields), create_rest_client()), tags)


class KeyVaultSecrets:
    """Implements `DestinationClient` for one key vault."""

    def __init__(self, url: str, azure: AzureClient, tags: dict[str, str]) -> None:
        self.url = self.location = url
        self._azure = azure
        self._tags = tags

    async def put(self, name: str, value: str, _provider_state: ProviderState) -> None:
        """Add a version to a secret. First recover our soft-deleted secret of that name, which blocks the write."""
        await self._has_own_secret("secrets", name)
        body = {"value": value, "tags": self._tags}
        write = partial(
            self._azure.call_key_vault, "PUT", f"{self.url}/secrets/{name}", operation="write a secret", json=body
        )
        retry = partial(
            self._azure.rest.retry_until_consistent,
            deadline=self._azure.rest.compute_deadline(TRANSITION_TIMEOUT_SECONDS),
        )
        try:
            await retry(write, is_pending=lambda error: error.status == 409 and error.code != _SOFT_DELETED_CODE)
        except CloudError as error:
            if error.code != _SOFT_DELETED_CODE or not await self._has_own_secret("deletedsecrets", name):
                raise
            url = f"{self.url}/deletedsecrets/{name}/recover"
            await self._azure.call_key_vault("POST", url, operation="recover a deleted secret")
            await retry(write, is_pending=lambda error: error.status == 409)

    async def delete(self, name: str, _provider_state: ProviderState, *, is_recoverable: bool) -> bool:  # noqa: ARG002
        """Soft-delete a secret. The key vault purges it after its retention period."""
        try:
            if await self._has_own_secret("secrets", name):
                await self._azure.call_key_vault("DELETE", f"{self.url}/secrets/{name}", operation="delete a secret")
        except CloudError as error:
            if error.status != 404:
                raise
        return False

    async def close(self) -> None:
        """Close the connections."""
        await self._azure.rest.close()

    async def _has_own_secret(self, collection: str, name: str) -> bool:
        """Return whether a secret exists. Raises ForeignSecret if its current version lacks the owner tag."""
        try:
            secret = await self._azure.call_key_vault(
                "GET", f"{self.url}/{collection}/{name}", operation="read a secret"
            )
        except CloudError as error:
            if error.status != 404:
                raise
            return False
        tags = secret.get("tags")
        if not isinstance(tags, dict) or tags.get(OWNER_TAG) != self._tags[OWNER_TAG]:
            raise ForeignSecret(name, "delete and purge it in Azure, or change secret_name_template")
        return True
