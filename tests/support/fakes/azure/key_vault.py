"""The Key Vaults of the fake Azure, with access policies.

Source: the Key Vault REST API 7.4, "Get Key", "wrap Key", "unwrap Key", "encrypt", "decrypt" and "sign".
"""

import uuid
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import dataclass, field
from functools import cache

from cryptography.hazmat.primitives.asymmetric import padding, rsa, utils
from cryptography.hazmat.primitives.hashes import SHA256, SHA384, SHA512
from support.fakes.azure.secrets import FakeSecrets, StoredSecret
from support.fakes.cloud import CloudResponse
from support.fakes.hsm import sign_digest

_OAEP_256 = padding.OAEP(padding.MGF1(SHA256()), SHA256(), None)


@cache
def _create_rsa_key(_number):
    return rsa.generate_private_key(65537, 2048)


def _encode(data):
    return urlsafe_b64encode(data).decode().rstrip("=")


@dataclass
class KeyVault:
    url: str
    policies: dict[str, set[str]] = field(default_factory=dict)
    """The permissions of each principal ID, such as `keys/wrapKey`."""
    keys: dict[str, dict[str, rsa.RSAPrivateKey]] = field(default_factory=dict)
    """The versions of each key, oldest first."""
    disabled_keys: set[str] = field(default_factory=set)
    secrets: dict[str, StoredSecret] = field(default_factory=dict)
    """By name in lower case, including the soft-deleted ones."""

    def allow(self, identity, *permissions):
        self.policies[identity.principal_id] = set(permissions)

    def rotate_key(self, name):
        """Create a key, or a new version of it."""
        count = sum(map(len, self.keys.values()))
        self.keys.setdefault(name, {})[uuid.uuid4().hex] = _create_rsa_key(count)


class FakeKeyVaults:
    def __init__(self, azure, tenant):
        self.vaults = {}
        self._azure = azure
        self._tenant = tenant
        self._routes = [
            ("GET", "/keys/([^/]+)/?([^/]*)", self._get_key),
            ("POST", "/keys/([^/]+)/([^/]+)/(wrapkey|unwrapkey|encrypt|decrypt)", self._use_key),
            ("POST", "/keys/([^/]+)/([^/]+)/sign", self._sign),
            *FakeSecrets(azure, self._authorize).routes,
        ]

    def add_vault(self, name, suffix="vault.azure.net"):
        return self.vaults.setdefault(f"{name}.{suffix}", KeyVault(f"https://{name}.{suffix}"))

    def handle(self, request):
        resource = "https://" + request.host.partition(".")[2]
        caller = self._azure.authenticate(request, resource)
        if caller is None:
            challenge = self._azure.reject(401, "Unauthorized", "AKV10000: Request is missing a Bearer or PoP token.")
            authority = f"https://login.microsoftonline.com/{self._tenant}"
            challenge.headers["WWW-Authenticate"] = f'Bearer authorization="{authority}", resource="{resource}"'
            raise challenge
        if "api-version" not in request.query:
            raise self._azure.reject(400, "BadParameter", "api-version must be specified")
        return self._azure.dispatch(request, self._routes, self.vaults[request.host], caller)

    def _authorize(self, vault, caller, permission):
        if permission not in vault.policies.get(caller, ()):
            message = f"The user, group or application does not have {permission.replace('/', ' ')} permission"
            raise self._azure.reject(403, "Forbidden", message, innererror={"code": "ForbiddenByPolicy"})

    def _find_key(self, vault, name, version):
        versions = vault.keys.get(name, {})
        version = version or next(reversed(versions), "")
        if version not in versions:
            raise self._azure.reject(
                404, "KeyNotFound", f"A key with (name/id) {name} was not found in this key vault."
            )
        return f"{vault.url}/keys/{name}/{version}", versions[version]

    def _require_enabled(self, vault, name, operation):
        if name in vault.disabled_keys:
            message = f"Operation {operation} is not allowed on a disabled key."
            raise self._azure.reject(403, "Forbidden", message, innererror={"code": "KeyDisabled"})

    def _get_key(self, _request, vault, caller, name, version):
        self._authorize(vault, caller, "keys/get")
        key_id, key = self._find_key(vault, name, version)
        numbers, size = key.public_key().public_numbers(), (key.key_size + 7) // 8
        if isinstance(key, rsa.RSAPrivateKey):
            public = {"kid": key_id, "kty": "RSA", "n": _encode(numbers.n.to_bytes(size)), "e": "AQAB"}
        else:
            point = {"x": _encode(numbers.x.to_bytes(size)), "y": _encode(numbers.y.to_bytes(size))}
            public = {"kid": key_id, "kty": "EC-HSM", "crv": f"P-{key.key_size}", **point}
        return CloudResponse(200, {"key": public, "attributes": {"enabled": name not in vault.disabled_keys}})

    def _sign(self, request, vault, caller, name, version):
        self._authorize(vault, caller, "keys/sign")
        key_id, key = self._find_key(vault, name, version)
        self._require_enabled(vault, name, "sign")
        algorithm, digest = request.json["alg"], urlsafe_b64decode(request.json["value"] + "==")
        hash_algorithm = {"256": SHA256(), "384": SHA384(), "512": SHA512()}[algorithm[2:]]
        is_rsa = isinstance(key, rsa.RSAPrivateKey)
        is_supported = algorithm[:2] in {"RS", "PS"} if is_rsa else algorithm == f"ES{min(key.key_size, 512)}"
        if not is_supported or len(digest) != hash_algorithm.digest_size:
            raise self._azure.reject(400, "BadParameter", "Key and signing algorithm are incompatible.")
        signature = sign_digest(key, digest, hash_algorithm, len(digest) if algorithm[:2] == "PS" else None)
        if not is_rsa:
            size = (key.key_size + 7) // 8
            signature = b"".join(number.to_bytes(size) for number in utils.decode_dss_signature(signature))
        return CloudResponse(200, {"kid": key_id, "value": _encode(signature)})

    def _use_key(self, request, vault, caller, name, version, operation):
        self._authorize(vault, caller, "keys/" + operation.lower().replace("key", "Key"))
        key_id, key = self._find_key(vault, name, version)
        self._require_enabled(vault, name, operation)
        assert request.json["alg"] == "RSA-OAEP-256"
        use = key.decrypt if operation.lower() in {"unwrapkey", "decrypt"} else key.public_key().encrypt
        try:
            result = use(urlsafe_b64decode(request.json["value"] + "=="), _OAEP_256)
        except ValueError:
            raise self._azure.reject(400, "BadParameter", "The parameter is incorrect.") from None
        return CloudResponse(200, {"kid": key_id, "value": _encode(result)})
