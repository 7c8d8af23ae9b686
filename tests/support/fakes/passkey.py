"""A software WebAuthn authenticator with its browser, written from the specification and not from the server's code."""

import base64
import hashlib
import json
import os

import cbor2
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

USER_PRESENT = 0x01
USER_VERIFIED = 0x04
BACKED_UP = 0x18
_HAS_CREDENTIAL = 0x40


def encode(raw):
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


def decode(text):
    return base64.urlsafe_b64decode(text + "==")


class SoftwarePasskey:
    """One ES256 credential. A synced one always reports the signature counter 0.

    `create` and `get` return what the API expects. Their keywords replace what an honest client would send: `rp_id`,
    `flags`, or members of the client data such as `origin`.
    """

    def __init__(self, origin, *, is_synced=False):
        self.origin = origin
        self.is_synced = is_synced
        self.credential_id = os.urandom(32)
        self.user_handle = ""
        self.sign_count = 0
        self.key = ec.generate_private_key(ec.SECP256R1())
        point = self.key.public_key().public_numbers()
        self.cose_key = {1: 2, 3: -7, -1: 1, -2: point.x.to_bytes(32), -3: point.y.to_bytes(32)}

    def create(self, options, *, rp_id=None, flags=USER_PRESENT | USER_VERIFIED, **client_data):
        self.user_handle = options["user"]["id"]
        data = self._build_authenticator_data(rp_id or options["rp"]["id"], flags | _HAS_CREDENTIAL)
        data += bytes(16) + len(self.credential_id).to_bytes(2) + self.credential_id + cbor2.dumps(self.cose_key)
        return self._encode_credential(
            clientDataJSON=encode(self._build_client_data("webauthn.create", options, client_data)),
            attestationObject=encode(cbor2.dumps({"fmt": "none", "attStmt": {}, "authData": data})),
            transports=["internal"],
        )

    def get(self, options, *, rp_id=None, flags=USER_PRESENT | USER_VERIFIED, **client_data):
        self.sign_count += not self.is_synced
        data = self._build_authenticator_data(rp_id or options["rpId"], flags)
        client_json = self._build_client_data("webauthn.get", options, client_data)
        signature = self.key.sign(data + hashlib.sha256(client_json).digest(), ec.ECDSA(hashes.SHA256()))
        return self._encode_credential(
            clientDataJSON=encode(client_json),
            authenticatorData=encode(data),
            signature=encode(signature),
            userHandle=self.user_handle,
        )

    def _build_authenticator_data(self, rp_id, flags):
        flags |= BACKED_UP if self.is_synced else 0
        return hashlib.sha256(rp_id.encode()).digest() + bytes([flags]) + self.sign_count.to_bytes(4)

    def _build_client_data(self, kind, options, changes):
        honest = {"type": kind, "challenge": options["challenge"], "origin": self.origin, "crossOrigin": False}
        return json.dumps(honest | changes).encode()

    def _encode_credential(self, **response):
        identifier = encode(self.credential_id)
        credential = {"id": identifier, "rawId": identifier, "type": "public-key", "response": response}
        return encode(json.dumps(credential).encode())
