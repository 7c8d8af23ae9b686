"""A software WebAuthn authenticator with its browser, written from the specification and not from the server's code."""

import base64
import hashlib
import json
import os

import cbor2
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

USER_PRESENT = 0x01
USER_VERIFIED = 0x04
BACKED_UP = 0x18
_HAS_CREDENTIAL = 0x40
_HAS_EXTENSIONS = 0x80


def encode(raw):
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


def decode(text):
    return base64.urlsafe_b64decode(text + "==")


def _generate_key(algorithm):
    """Return a function that signs, and the public key in COSE form."""
    if algorithm == "EdDSA":
        key = ed25519.Ed25519PrivateKey.generate()
        return key.sign, {1: 1, 3: -8, -1: 6, -2: key.public_key().public_bytes_raw()}
    if algorithm == "RS256":
        key = rsa.generate_private_key(65537, 2048)
        numbers = key.public_key().public_numbers()
        cose_key = {1: 3, 3: -257, -1: numbers.n.to_bytes(256), -2: numbers.e.to_bytes(3)}
        return lambda data: key.sign(data, padding.PKCS1v15(), hashes.SHA256()), cose_key
    key = ec.generate_private_key(ec.SECP256R1())
    point = key.public_key().public_numbers()
    cose_key = {1: 2, 3: -7, -1: 1, -2: point.x.to_bytes(32), -3: point.y.to_bytes(32)}
    return lambda data: key.sign(data, ec.ECDSA(hashes.SHA256())), cose_key


class SoftwarePasskey:
    """One credential. A synced one always reports the signature counter 0. `extensions` is encoded CBOR.

    `create` and `get` return what the API expects. Their keywords replace what an honest client would send: `rp_id`,
    `flags`, or members of the client data such as `origin`.
    """

    def __init__(self, origin, *, is_synced=False, algorithm="ES256"):
        self.origin = origin
        self.is_synced = is_synced
        self.credential_id = os.urandom(32)
        self.user_handle = ""
        self.sign_count = 0
        self.sign, self.cose_key = _generate_key(algorithm)
        self.extensions = b""
        self.attestation = {"fmt": "none", "attStmt": {}}
        self.transports = ["internal"]

    def create(self, options, *, rp_id=None, flags=USER_PRESENT | USER_VERIFIED, **client_data):
        self.user_handle = options["user"]["id"]
        data = self._build_authenticator_data(rp_id or options["rp"]["id"], flags | _HAS_CREDENTIAL)
        data += bytes(16) + len(self.credential_id).to_bytes(2) + self.credential_id + cbor2.dumps(self.cose_key)
        return self._encode_credential(
            clientDataJSON=encode(self._build_client_data("webauthn.create", options, client_data)),
            attestationObject=encode(cbor2.dumps({**self.attestation, "authData": data + self.extensions})),
            transports=self.transports,
        )

    def get(self, options, *, rp_id=None, flags=USER_PRESENT | USER_VERIFIED, **client_data):
        self.sign_count += not self.is_synced
        data = self._build_authenticator_data(rp_id or options["rpId"], flags) + self.extensions
        client_json = self._build_client_data("webauthn.get", options, client_data)
        signature = self.sign(data + hashlib.sha256(client_json).digest())
        return self._encode_credential(
            clientDataJSON=encode(client_json),
            authenticatorData=encode(data),
            signature=encode(signature),
            userHandle=self.user_handle,
        )

    def _build_authenticator_data(self, rp_id, flags):
        flags |= BACKED_UP if self.is_synced else 0
        flags |= _HAS_EXTENSIONS if self.extensions else 0
        return hashlib.sha256(rp_id.encode()).digest() + bytes([flags]) + self.sign_count.to_bytes(4)

    def _build_client_data(self, kind, options, changes):
        honest = {"type": kind, "challenge": options["challenge"], "origin": self.origin, "crossOrigin": False}
        return json.dumps(honest | changes).encode()

    def _encode_credential(self, **response):
        identifier = encode(self.credential_id)
        credential = {"id": identifier, "rawId": identifier, "type": "public-key", "response": response}
        return encode(json.dumps(credential).encode())
