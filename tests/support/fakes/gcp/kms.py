"""Symmetric keys of Cloud KMS."""

import base64
import os
from dataclasses import dataclass, field

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.fakes.gcp.discovery import PROJECT, build_error, handles

from strongroom_node.sdk.cloud.gcp.crc32c import compute_crc32c


@dataclass
class CryptoKey:
    name: str
    versions: list[AESGCM] = field(default_factory=list)
    is_enabled: bool = True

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
        name = call.request.path.removeprefix("/v1/").rpartition(":")[0]
        if name not in self.keys:
            raise build_error(404, f"CryptoKey {name} not found.")
        if not self.keys[name].is_enabled:
            raise build_error(400, f"{name} is not enabled, current state is: DISABLED.", "FAILED_PRECONDITION")
        return self.keys[name]

    def _encode_checked(self, name, content):
        sent = bytes(len(content)) if self.corrupts_responses else content
        return {name: base64.b64encode(sent).decode(), f"{name}Crc32c": str(compute_crc32c(content))}

    @handles("cloudkms.projects.locations.keyRings.cryptoKeys.encrypt")
    def encrypt(self, call):
        key, body, nonce = self._require_key(call, "useToEncrypt"), call.body, os.urandom(12)
        plaintext, context = _read_checked(body, "plaintext"), _read_checked(body, "additionalAuthenticatedData")
        return self._encode_checked("ciphertext", nonce + key.versions[-1].encrypt(nonce, plaintext, context)) | {
            "name": f"{key.name}/cryptoKeyVersions/{len(key.versions)}",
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
            except (InvalidTag, ValueError):
                continue
        raise build_error(400, "Decryption failed: the ciphertext is invalid.")
