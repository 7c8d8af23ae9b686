"""The client of GCP Secret Manager.

The client changes only secrets that this sync destination created. It verifies this by reading a secret's owner label,
which needs the permission `secretmanager.secrets.get`. Vault's documentation does not list that permission.

Without the permission, the client relies on the etags and version numbers that it stored in `ProviderState` at the last
write. An update that is conditional on the secret's stored etag proves ownership if it succeeds. If that etag is stale,
the client proves ownership by destroying the last version that it wrote, conditional on that version's etag.
"""

import base64
import os
import re
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from strongroom_node.sdk.cloud.gcp.client import GCPClient, build_api_url, convert_response, parse_key_file
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable
from strongroom_node.sdk.system import SystemView
from strongroom_node.sync.client import OWNER_TAG, ForeignSecret, ProviderState

API: Final = "https://secretmanager.googleapis.com/v1"
STALE_VERSIONS_MAX: Final = 16
"""Maximum old versions that one write destroys. Several exist only after lost responses or another client's writes."""

_LABEL_CHARACTERS_MAX: Final = 63
_UNKNOWN_OWNER_HINT: Final = "delete it in GCP, or grant secretmanager.secrets.get if this destination created it"
_CONFLICT_CODES: Final = frozenset({"FAILED_PRECONDITION", "ABORTED"})
_EMPTY_PROVIDER_STATE: Final = dict.fromkeys(("etag", "version", "version_etag", "oldest"), "")
"""The secret's etag, the last written version and its etag, and the oldest version that may still be readable."""


class _Resource(msgspec.Struct):
    name: str
    etag: str
    labels: dict[str, str] = {}


async def create_client(settings: Mapping[str, Any], tags: dict[str, str], system: SystemView) -> SecretManager:
    """Validate the settings and create the client. Raises BadRequest."""
    key = None
    if settings.get("credentials"):
        key = await system.run_blocking(parse_key_file, settings["credentials"])
    else:
        system.require_host_identity("set credentials to a service account's key")
    project = settings.get("project_id") or (key.project_id if key else os.environ.get("GOOGLE_CLOUD_PROJECT", ""))
    if not re.fullmatch(r"[a-z0-9][a-z0-9.:-]{0,127}", project):
        raise BadRequest("project_id must be the ID or number of a GCP project")
    replication, labels = build_replication(settings), build_labels(tags)
    gcp = GCPClient(lambda: key, require_host_identity=system.require_host_identity)
    return SecretManager(gcp, project, labels, replication)


def build_labels(tags: Mapping[str, str]) -> dict[str, str]:
    """Convert tags to labels, which allow lower-case letters, digits, `_` and `-`. Raises BadRequest."""
    labels = {_normalize_label(key): _normalize_label(value) for key, value in tags.items()}
    if len(labels) < len(tags):
        raise BadRequest("custom_tags: two keys map to the same GCP label")
    if any(not key[:1].isalpha() or max(len(key), len(value)) > _LABEL_CHARACTERS_MAX for key, value in labels.items()):
        raise BadRequest("custom_tags: GCP limits keys and values to 63 characters, and keys must start with a letter")
    return labels


def _normalize_label(text: str) -> str:
    return re.sub(r"[^a-z0-9_-]", "_", text.lower())


def build_replication(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Build the replication policy of new secrets. Raises BadRequest."""
    locations, keys = settings.get("replication_locations", ()), settings.get("locational_kms_keys", {})
    global_key = settings.get("global_kms_key", "")
    if global_key and (locations or keys):
        raise BadRequest("global_kms_key cannot be combined with replication_locations or locational_kms_keys")
    if keys and locations and set(keys) != set(locations):
        raise BadRequest("locational_kms_keys must have one key for each of the replication_locations")

    def encrypt_with(key: str) -> dict[str, Any]:
        return {"customerManagedEncryption": {"kmsKeyName": key}} if key else {}

    replicas = [{"location": location, **encrypt_with(keys.get(location, ""))} for location in locations or keys]
    return {"userManaged": {"replicas": replicas}} if replicas else {"automatic": encrypt_with(global_key)}


class SecretManager:
    """Implements `DestinationClient` for one project."""

    def __init__(self, gcp: GCPClient, project: str, labels: dict[str, str], replication: dict[str, Any]) -> None:
        self.url = API
        self.location = project
        self._gcp = gcp
        self._secrets_url = build_api_url(API, "projects", project, "secrets")
        self._labels = labels
        self._replication = replication

    async def put(self, name: str, value: str, provider_state: ProviderState) -> None:
        """Add a version to a secret, and destroy the earlier ones, which would stay readable and be billed."""
        if not await self._verify_ownership(name, provider_state):
            await self._create(name, provider_state)
        body = {"payload": {"data": base64.b64encode(value.encode()).decode()}}
        url = f"{self._secrets_url}/{name}:addVersion"
        version = convert_response(await self._gcp.call("POST", url, operation="add a version", json=body), _Resource)
        number = version.name.rpartition("/")[2]
        if not number.isdecimal():
            raise SystemUnreachable("GCP responded without the version's number")
        await provider_state.save(version=number, version_etag=version.etag)
        for stale_version in range(
            max(int(provider_state.get("oldest") or 1), int(number) - STALE_VERSIONS_MAX), int(number)
        ):
            await self._destroy_version(name, str(stale_version), {})
        await provider_state.save(oldest=number)

    async def delete(self, name: str, provider_state: ProviderState, *, is_recoverable: bool) -> bool:  # noqa: ARG002
        """Delete a secret with all its versions."""
        try:
            if await self._verify_ownership(name, provider_state):
                query = {"etag": provider_state.get("etag")}
                await self._gcp.call("DELETE", f"{self._secrets_url}/{name}", operation="delete a secret", query=query)
        except CloudError as error:
            if error.status != 404:
                raise
        return False

    async def close(self) -> None:
        """Close the connections."""
        await self._gcp.close()

    async def _create(self, name: str, provider_state: ProviderState) -> None:
        body = {"labels": self._labels, "replication": self._replication}
        try:
            response = await self._gcp.call(
                "POST", self._secrets_url, operation="create a secret", query={"secretId": name}, json=body
            )
        except CloudError as error:
            if error.code == "ALREADY_EXISTS":
                raise ForeignSecret(name, _UNKNOWN_OWNER_HINT) from error
            raise
        await provider_state.save(**_EMPTY_PROVIDER_STATE | {"etag": convert_response(response, _Resource).etag})

    async def _verify_ownership(self, name: str, provider_state: ProviderState) -> bool:
        """Return whether this destination owns a secret with this name, and update its labels and stored etag."""
        try:
            response = await self._gcp.call("GET", f"{self._secrets_url}/{name}", operation="read a secret's labels")
        except CloudError as error:
            if error.status not in {403, 404}:
                raise
            return (
                error.status == 403
                and bool(provider_state.get("etag"))
                and await self._verify_ownership_by_etag(name, provider_state)
            )
        secret = convert_response(response, _Resource)
        if secret.labels.get(OWNER_TAG) != self._labels[OWNER_TAG]:
            raise ForeignSecret(name)
        await provider_state.save(
            etag=secret.etag if secret.labels == self._labels else await self._set_labels(name, secret.etag)
        )
        return True

    async def _verify_ownership_by_etag(self, name: str, provider_state: ProviderState) -> bool:
        try:
            etag = await self._set_labels(name, provider_state.get("etag"))
        except CloudError as error:
            if error.status == 404:
                return False
            if error.code not in _CONFLICT_CODES:
                raise
            version, condition = provider_state.get("version"), {"etag": provider_state.get("version_etag")}
            if not version or not await self._destroy_version(name, version, condition):
                # This secret may still hold the synced value, so do not raise ForeignSecret. That error would mark a
                # pending deletion as complete.
                raise BadRequest(*ForeignSecret(name, _UNKNOWN_OWNER_HINT).messages) from error
            etag = await self._set_labels(name, "")
        await provider_state.save(etag=etag)
        return True

    async def _set_labels(self, name: str, etag: str) -> str:
        """Set a secret's labels, if it has this etag or `etag` is empty. Return its new etag."""
        body = {"labels": self._labels, **({"etag": etag} if etag else {})}
        response = await self._gcp.call(
            "PATCH",
            f"{self._secrets_url}/{name}",
            operation="label a secret",
            query={"updateMask": "labels"},
            json=body,
        )
        return convert_response(response, _Resource).etag

    async def _destroy_version(self, name: str, number: str, condition: Mapping[str, str]) -> bool:
        """Destroy a version. Return False if it is missing, already destroyed, or fails the condition."""
        url = f"{self._secrets_url}/{name}/versions/{number}:destroy"
        try:
            await self._gcp.call("POST", url, operation="destroy a version", json=condition)
        except CloudError as error:
            if error.status != 404 and error.code not in _CONFLICT_CODES:
                raise
            return False
        return True
