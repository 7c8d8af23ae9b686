"""Service accounts, their keys, and the Service Account Credentials API."""

import base64
import json
import re
import secrets
from dataclasses import dataclass, field
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from functools import cache

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from joserfc import jwt
from joserfc.jwk import RSAKey
from support.fakes.gcp.discovery import PROJECT, build_error, format_time, handles

TOKEN_URL = "https://oauth2.googleapis.com/token"
KEYS_MAX = 10


@cache
def _generate_material(_number):
    """Return a private key and its certificate. Keys share them, because generating one takes 0.1 s."""
    key, name = rsa.generate_private_key(65537, 2048), x509.Name.from_rfc4514_string("CN=fake")
    validity = (datetime(2020, 1, 1, tzinfo=UTC), datetime(2040, 1, 1, tzinfo=UTC))
    certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, *validity).sign(key, hashes.SHA256())
    return RSAKey.import_key(key), certificate.public_bytes(serialization.Encoding.PEM).decode()


@dataclass(eq=False)
class SigningKey:
    material: int = 0
    account: Account | None = None
    created_at: float = 0.0
    id: str = field(default_factory=lambda: secrets.token_hex(20))

    @property
    def jwk(self):
        return _generate_material(self.material)[0]

    @property
    def certificate(self):
        return _generate_material(self.material)[1]

    @property
    def file(self):
        """The JSON key file."""
        account = self.account
        fields = {"type": "service_account", "project_id": account.project, "private_key_id": self.id}
        fields |= {"private_key": self.jwk.as_pem(private=True).decode(), "client_email": account.email}
        return json.dumps(fields | {"client_id": account.unique_id, "token_uri": TOKEN_URL}, indent=2)

    def sign(self, claims):
        return jwt.encode({"alg": "RS256", "kid": self.id}, claims, self.jwk)

    def describe(self):
        return {
            "name": f"{self.account.name}/keys/{self.id}",
            "keyAlgorithm": "KEY_ALG_RSA_2048",
            "keyOrigin": "GOOGLE_PROVIDED",
            "keyType": "SYSTEM_MANAGED" if self is self.account.system_key else "USER_MANAGED",
            "validAfterTime": format_time(self.created_at),
        }


@dataclass(eq=False)
class Account:
    email: str
    project: str
    permissions: list[str]
    """Glob patterns of what the account may do, on any resource."""
    created_at: float = 0.0
    texts: dict[str, str] = field(default_factory=dict)
    is_disabled: bool = False
    keys: dict[str, SigningKey] = field(default_factory=dict)
    unique_id: str = field(default_factory=lambda: str(10**20 + secrets.randbelow(10**19)))

    def __post_init__(self):
        self.system_key = SigningKey(account=self, created_at=self.created_at)

    @property
    def name(self):
        return f"projects/{self.project}/serviceAccounts/{self.email}"

    @property
    def member(self):
        return f"serviceAccount:{self.email}"

    def has_permission(self, permission):
        return any(fnmatchcase(permission, pattern) for pattern in self.permissions)

    def describe(self):
        fields = {"name": self.name, "email": self.email, "projectId": self.project, "uniqueId": self.unique_id}
        return fields | self.texts | ({"disabled": True} if self.is_disabled else {})


class FakeIAM:
    def __init__(self, cloud):
        self._cloud = cloud
        self.accounts: dict[str, Account] = {}
        self.missing_key_status = 404
        """GCP is known to use 403 as well."""
        self.key_lifetime_seconds = 0
        """The organization policy `iam.serviceAccountKeyExpiryHours`; 0 if it is not set."""

    def add_account(self, name, permissions=(), project=PROJECT):
        account = Account(f"{name}@{project}.iam.gserviceaccount.com", project, list(permissions))
        self.accounts[account.email] = account
        return account

    def add_key(self, account, created_at=0.0):
        key = SigningKey(account=account, created_at=created_at)
        account.keys[key.id] = key
        return key

    def remove_account(self, account):
        del self.accounts[account.email]
        self._cloud.policies.rename_member(account.member, f"deleted:{account.member}?uid={account.unique_id}")

    def find_account(self, name):
        """Return the account with an email or unique ID, once it has replicated."""
        matches = [account for account in self.accounts.values() if name in {account.email, account.unique_id}]
        return matches[0] if matches and self._cloud.is_visible(matches[0].created_at) else None

    def _require_account(self, call, permission):
        call.require(permission)
        project, account = call.ids[0], self.find_account(call.ids[1])
        if account is None and project == "-":
            raise build_error(403, f"Permission '{permission}' denied on resource (or it may not exist).")
        if account is None or project not in {"-", account.project}:
            raise build_error(404, f"Service account projects/{project}/serviceAccounts/{call.ids[1]} does not exist.")
        return account

    def _require_key(self, call, permission):
        if self.find_account(call.ids[1]) is None:
            raise build_error(403, f"Permission {permission} is required to perform this operation.")
        key = self._require_account(call, permission).keys.get(call.ids[2])
        if key is None or not self._cloud.is_visible(key.created_at):
            status = 403 if call.ids[0] == "-" else self.missing_key_status
            raise build_error(status, f"Service account key {call.ids[2]} does not exist.")
        return key

    @handles("iam.projects.serviceAccounts.create")
    def create_account(self, call):
        call.require("iam.serviceAccounts.create")
        name, texts = call.body["accountId"], call.body.get("serviceAccount", {})
        if not re.fullmatch(r"[a-z][-a-z0-9]{4,28}[a-z0-9]", name):
            raise build_error(400, f"The account ID {name} is invalid.")
        if len(texts.get("displayName", "").encode()) > 100 or len(texts.get("description", "").encode()) > 256:
            raise build_error(400, "The display name or description is too long.")
        if f"{name}@{call.ids[0]}.iam.gserviceaccount.com" in self.accounts:
            raise build_error(409, f"Service account {name} already exists within project.", "ALREADY_EXISTS")
        account = self.add_account(name, project=call.ids[0])
        account.texts = texts
        account.created_at = account.system_key.created_at = self._cloud.clock.time()
        return account.describe()

    @handles("iam.projects.serviceAccounts.get")
    def get_account(self, call):
        return self._require_account(call, "iam.serviceAccounts.get").describe()

    @handles("iam.projects.serviceAccounts.delete")
    def delete_account(self, call):
        self.remove_account(self._require_account(call, "iam.serviceAccounts.delete"))
        return {}

    @handles("iam.projects.serviceAccounts.keys.create")
    def create_key(self, call):
        account = self._require_account(call, "iam.serviceAccountKeys.create")
        if len(account.keys) >= KEYS_MAX:
            raise build_error(400, "Precondition check failed.", "FAILED_PRECONDITION")
        key = self.add_key(account, self._cloud.clock.time())
        key_type = call.body.get("privateKeyType", "TYPE_GOOGLE_CREDENTIALS_FILE")
        content = key.file.encode() if key_type != "TYPE_PKCS12_FILE" else b"PKCS #12"
        lifetime = self.key_lifetime_seconds
        return (
            key.describe()
            | {"validBeforeTime": format_time(key.created_at + lifetime) if lifetime else "9999-12-31T23:59:59Z"}
            | call.body
            | {"privateKeyType": key_type, "privateKeyData": base64.b64encode(content).decode()}
        )

    @handles("iam.projects.serviceAccounts.keys.get")
    def get_key(self, call):
        return self._require_key(call, "iam.serviceAccountKeys.get").describe()

    @handles("iam.projects.serviceAccounts.keys.delete")
    def delete_key(self, call):
        key = self._require_key(call, "iam.serviceAccountKeys.delete")
        del key.account.keys[key.id]
        return {}

    @handles("iam.projects.serviceAccounts.keys.list")
    def list_keys(self, call):
        account = self._require_account(call, "iam.serviceAccountKeys.list")
        keys = [key for key in account.keys.values() if self._cloud.is_visible(key.created_at)]
        if call.request.query.get("keyTypes") != "USER_MANAGED":
            keys.append(account.system_key)
        return {"keys": [key.describe() for key in keys]} if keys else {}

    @handles("iamcredentials.projects.serviceAccounts.generateAccessToken")
    def generate_access_token(self, call):
        assert call.ids[0] == "-", "this API requires the wildcard"
        account = self._require_account(call, "iam.serviceAccounts.getAccessToken")
        seconds = int(call.body.get("lifetime", "3600s").removesuffix("s"))
        if not 0 < seconds <= 3600:
            raise build_error(400, "The lifetime cannot exceed 3600s without an organization policy.")
        token = self._cloud.issue_token(account, call.body["scope"], seconds)
        return {"accessToken": token, "expireTime": format_time(self._cloud.clock.time() + seconds)}

    @handles("iamcredentials.projects.serviceAccounts.signJwt")
    def sign_jwt(self, call):
        assert call.ids[0] == "-", "this API requires the wildcard"
        key = self._require_account(call, "iam.serviceAccounts.signJwt").system_key
        return {"keyId": key.id, "signedJwt": key.sign(json.loads(call.body["payload"]))}
