"""Secret Manager: secrets with labels and etags, and their versions."""

import base64
import re
import secrets
from dataclasses import dataclass, field

from support.fakes.gcp.discovery import PROJECT, build_error, handles

_METHODS = "secretmanager.projects.secrets"


def _generate_etag():
    return f'"{secrets.token_hex(7)}"'


@dataclass
class SecretVersion:
    data: bytes | None
    """None once it is destroyed."""
    etag: str = field(default_factory=_generate_etag)


@dataclass
class ManagedSecret:
    name: str
    labels: dict = field(default_factory=dict)
    replication: dict = field(default_factory=lambda: {"automatic": {}})
    versions: list[SecretVersion] = field(default_factory=list)
    etag: str = field(default_factory=_generate_etag)

    def describe(self):
        return {"name": self.name, "labels": self.labels, "replication": self.replication, "etag": self.etag}

    def describe_version(self, number):
        version = self.versions[number - 1]
        state = "DESTROYED" if version.data is None else "ENABLED"
        return {"name": f"{self.name}/versions/{number}", "state": state, "etag": version.etag}


def _check_etag(resource, etag):
    if etag and etag != resource.etag:
        raise build_error(400, "The etag provided in the request does not match.", "FAILED_PRECONDITION")


def _read_labels(call):
    labels = call.body.get("labels", {})
    for key, value in labels.items():
        if not re.fullmatch("[a-z][a-z0-9_-]{0,62}", key) or not re.fullmatch("[a-z0-9_-]{0,63}", value):
            raise build_error(400, f"Invalid label {key}.")
    return labels


class FakeSecretManager:
    def __init__(self):
        self.secrets: dict[tuple[str, str], ManagedSecret] = {}
        """By project and ID."""

    def add_secret(self, secret_id, project=PROJECT, **fields):
        self.secrets[project, secret_id] = ManagedSecret(f"projects/{project}/secrets/{secret_id}", **fields)
        return self.secrets[project, secret_id]

    def _find(self, call, permission):
        call.require(f"secretmanager.{permission}")
        if call.ids[:2] not in self.secrets:
            raise build_error(404, f"Secret [{call.ids[1]}] not found.")
        return self.secrets[call.ids[:2]]

    @handles(f"{_METHODS}.create")
    def create(self, call):
        call.require("secretmanager.secrets.create")
        secret_id = call.request.query["secretId"]
        if not re.fullmatch("[A-Za-z0-9_-]{1,255}", secret_id) or not call.body.get("replication"):
            raise build_error(400, "The secret's ID or replication policy is invalid.")
        if (call.ids[0], secret_id) in self.secrets:
            raise build_error(409, f"Secret [{secret_id}] already exists.", "ALREADY_EXISTS")
        fields = {"labels": _read_labels(call), "replication": call.body["replication"]}
        return self.add_secret(secret_id, call.ids[0], **fields).describe()

    @handles(f"{_METHODS}.get")
    def get(self, call):
        return self._find(call, "secrets.get").describe()

    @handles(f"{_METHODS}.patch")
    def patch(self, call):
        secret = self._find(call, "secrets.update")
        assert call.request.query["updateMask"] == "labels"
        _check_etag(secret, call.body.get("etag"))
        secret.labels, secret.etag = _read_labels(call), _generate_etag()
        return secret.describe()

    @handles(f"{_METHODS}.delete")
    def delete(self, call):
        _check_etag(self._find(call, "secrets.delete"), call.request.query.get("etag"))
        del self.secrets[call.ids[:2]]
        return {}

    @handles(f"{_METHODS}.addVersion")
    def add_version(self, call):
        secret, data = self._find(call, "versions.add"), base64.b64decode(call.body["payload"]["data"])
        if not 0 < len(data) <= 64 << 10:
            raise build_error(400, "The payload is empty or too large.")
        secret.versions.append(SecretVersion(data))
        return secret.describe_version(len(secret.versions))

    @handles(f"{_METHODS}.versions.destroy")
    def destroy_version(self, call):
        secret, number = self._find(call, "versions.destroy"), int(call.ids[2])
        if not 0 < number <= len(secret.versions):
            raise build_error(404, "Secret Version not found.")
        _check_etag(secret.versions[number - 1], call.body.get("etag"))
        if secret.versions[number - 1].data is None:
            raise build_error(400, "SecretVersion.state is already DESTROYED.", "FAILED_PRECONDITION")
        secret.versions[number - 1] = SecretVersion(None)
        return secret.describe_version(number)
