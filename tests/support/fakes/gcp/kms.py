"""Keys of Cloud KMS. The versions of a key are `AESGCM` objects, or private keys for signing."""

import base64
import os
from dataclasses import dataclass, field

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.fakes.gcp.discovery import PROJECT, build_error, handles
from support.fakes.hsm import sign_digest

from strongroom_node.sdk.cloud.gcp.crc32c import compute_crc32c


@dataclass
class CryptoKey:
    name: str
    versions: list[AESGCM] = field(default_factory=list)
    is_enabled: bool = True
    algorithm: str = "GOOGLE_SYMMETRIC_ENCRYPTION"

    def rotate(self):
        self.versions.append(AESGCM(os.urandom(32)))


def _read_checked(body, name):
    content = base64.b64decode(body.get(name, ""))
    if f"{name}Crc32c" in body and int(body[f"{name}Crc32c"]) != compute_crc32c(content):
        raise build_error(400, f"The checksum in field {name}_crc32c did not match the data in field {name}.")
    return content


class FakeCloudKMS:
    def __init__(self):
        self.keys: dict[str, CryptoKey] = {}
        self.corrupts_responses = False

    def add_key(self, name, ring="ring", location="global", project=PROJECT):
        key = CryptoKey(f"projects/{project}/locations/{location}/keyRings/{ring}/cryptoKeys/{name}")
        key.rotate()
        self.keys[key.name] = key
        return key

    def _require_key(self, call, permission):
        call.require(f"cloudkms.cryptoKeyVersions.{permission}")
        name = call.request.path.removeprefix("/v1/").partition(":")[0].partition("/cryptoKeyVersions/")[0]
        if name not in self.keys:
            raise build_error(404, f"CryptoKey {name} not found.")
        if not self.keys[name].is_enabled and permission != "get":
            raise build_error(400, f"{name} is not enabled, current state is: DISABLED.", "FAILED_PRECONDITION")
        return self.keys[name]

    def _require_version(self, call, permission):
        """Return the key, and the number of the version in the URL, or else of the primary one."""
        key = self._require_key(call, permission)
        number = int(call.ids[4]) if len(call.ids) > 4 else len(key.versions)
        if not 1 <= number <= len(key.versions):
            raise build_error(404, f"CryptoKeyVersion {key.name}/cryptoKeyVersions/{number} not found.")
        return key, number

    @handles("cloudkms.projects.locations.keyRings.cryptoKeys.cryptoKeyVersions.get")
    def get_version(self, call):
        key, number = self._require_version(call, "get")
        state = "ENABLED" if key.is_enabled else "DISABLED"
        return {"name": f"{key.name}/cryptoKeyVersions/{number}", "algorithm": key.algorithm, "state": state}

    @handles("cloudkms.projects.locations.keyRings.cryptoKeys.cryptoKeyVersions.getPublicKey")
    def get_public_key(self, call):
        key, number = self._require_version(call, "viewPublicKey")
        encoding = serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        pem = key.versions[number - 1].public_key().public_bytes(*encoding)
        return {"pem": pem.decode(), "pemCrc32c": str(compute_crc32c(pem)), "algorithm": key.algorithm}

    @handles("cloudkms.projects.locations.keyRings.cryptoKeys.cryptoKeyVersions.asymmetricSign")
    def sign(self, call):
        key, number = self._require_version(call, "useToSign")
        private_key, hash_name = key.versions[number - 1], key.algorithm.rpartition("_")[2]
        if hash_name == "ED25519" and "data" in call.body:
            return self._encode_checked("signature", private_key.sign(_read_checked(call.body, "data")))
        if hash_name.lower() not in call.body.get("digest", {}):
            raise build_error(400, f"The digest type does not match the algorithm {key.algorithm}.")
        digest = base64.b64decode(call.body["digest"][hash_name.lower()])
        salt_bytes = len(digest) if "PSS" in key.algorithm else None
        signature = sign_digest(private_key, digest, getattr(hashes, hash_name)(), salt_bytes)
        return self._encode_checked("signature", signature)

    def _encode_checked(self, name, content):
        sent = bytes(len(content)) if self.corrupts_responses else content
        return {name: base64.b64encode(sent).decode(), f"{name}Crc32c": str(compute_crc32c(content))}

    @handles("cloudkms.projects.locations.keyRings.cryptoKeys.encrypt")
    def encrypt(self, call):
        (key, number), body, nonce = self._require_version(call, "useToEncrypt"), call.body, os.urandom(12)
        plaintext, context = _read_checked(body, "plaintext"), _read_checked(body, "additionalAuthenticatedData")
        return self._encode_checked(
            "ciphertext", nonce + key.versions[number - 1].encrypt(nonce, plaintext, context)
        ) | {
            "name": f"{key.name}/cryptoKeyVersions/{number}",
            "verifiedPlaintextCrc32c": "plaintextCrc32c" in body,
            "verifiedAdditionalAuthenticatedDataCrc32c": "additionalAuthenticatedDataCrc32c" in body,
        }

    @handles("cloudkms.projects.locations.keyRings.cryptoKeys.decrypt")
    def decrypt(self, call):
        key, body = self._require_key(call, "useToDecrypt"), call.body
        ciphertext, context = _read_checked(body, "ciphertext"), _read_checked(body, "additionalAuthenticatedData")
        for version in key.versions:
            try:
                return self._encode_checked("plaintext", version.decrypt(ciphertext[:12], ciphertext[12:], context))
            except InvalidTag, ValueError:
                continue
        raise build_error(400, "Decryption failed: the ciphertext is invalid.")
