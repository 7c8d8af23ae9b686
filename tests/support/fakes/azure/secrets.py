"""The secrets of the fake Key Vaults, with soft delete. Deletion and recovery take the cloud's `lag_seconds`.

Source: the Key Vault REST API 7.4, "Set Secret", "Get Secret", "Delete Secret", "Get Deleted Secret" and "Recover".
"""

import re
from dataclasses import dataclass, field

from support.fakes.cloud import CloudResponse


@dataclass
class StoredSecret:
    versions: list[dict] = field(default_factory=list)
    """The value and tags of each version, oldest first."""
    is_deleted: bool = False
    is_enabled: bool = True
    changed_at: float = float("-inf")
    """When it was last deleted or recovered."""


class FakeSecrets:
    def __init__(self, azure, authorize):
        self._azure = azure
        self._authorize = authorize
        self.routes = [
            ("PUT", "/secrets/([^/]+)", self._set),
            ("GET", "/(deleted)?secrets/([^/]+)/?", self._get),
            ("DELETE", "/secrets/([^/]+)", self._delete),
            ("POST", "/deletedsecrets/([^/]+)/recover", self._recover),
        ]

    def _find(self, vault, name, *, is_deleted):
        secret = vault.secrets.get(name.lower())
        if secret is None or secret.is_deleted != is_deleted or not self._azure.is_visible(secret.changed_at):
            raise self._azure.reject(404, "SecretNotFound", f"A secret with (name/id) {name} was not found.")
        return secret

    def _describe(self, vault, name, secret, *, with_value):
        bundle = {"id": f"{vault.url}/secrets/{name}/{len(secret.versions):032x}", "attributes": {"enabled": True}}
        bundle |= {key: value for key, value in secret.versions[-1].items() if with_value or key != "value"}
        if secret.is_deleted:
            bundle["recoveryId"] = f"{vault.url}/deletedsecrets/{name}"
        return CloudResponse(200, bundle)

    def _set(self, request, vault, caller, name):
        self._authorize(vault, caller, "secrets/set")
        body = request.json
        assert set(body) <= {"value", "tags", "attributes", "contentType"}
        is_too_large = len(body["value"].encode()) > 25 << 10 or len(body.get("tags", ())) > 15
        is_too_large |= any(len(text) > 512 for tag in body.get("tags", {}).items() for text in tag)
        if is_too_large or not re.fullmatch("[0-9a-zA-Z-]{1,127}", name):
            raise self._azure.reject(400, "BadParameter", "The request is invalid.")
        secret = vault.secrets.setdefault(name.lower(), StoredSecret())
        if not self._azure.is_visible(secret.changed_at):
            code = "ObjectIsBeingDeleted" if secret.is_deleted else "ObjectIsBeingRecovered"
            raise self._azure.reject(409, "Conflict", f"Secret {name} is being changed.", innererror={"code": code})
        if secret.is_deleted:
            message = f"Secret {name} is currently in a deleted but recoverable state."
            raise self._azure.reject(409, "Conflict", message, innererror={"code": "ObjectIsDeletedButRecoverable"})
        secret.versions.append({key: body[key] for key in ("value", "tags") if key in body})
        return self._describe(vault, name, secret, with_value=True)

    def _get(self, _request, vault, caller, deleted, name):
        self._authorize(vault, caller, "secrets/get")
        secret = self._find(vault, name, is_deleted=bool(deleted))
        if not deleted and not secret.is_enabled:
            message = "Operation get is not allowed on a disabled secret."
            raise self._azure.reject(403, "Forbidden", message, innererror={"code": "SecretDisabled"})
        return self._describe(vault, name, secret, with_value=not deleted)

    def _delete(self, _request, vault, caller, name):
        self._authorize(vault, caller, "secrets/delete")
        return self._toggle(vault, name, self._find(vault, name, is_deleted=False))

    def _recover(self, _request, vault, caller, name):
        self._authorize(vault, caller, "secrets/recover")
        return self._toggle(vault, name, self._find(vault, name, is_deleted=True))

    def _toggle(self, vault, name, secret):
        secret.is_deleted, secret.changed_at = not secret.is_deleted, self._azure.clock.time()
        return self._describe(vault, name, secret, with_value=False)
