"""AWS KMS with the checks that moto lacks: it signs digests, matches algorithms to keys, and verifies request signatures.

Source: the KMS API reference, "DescribeKey", "GetPublicKey", "Sign", "Encrypt" and "Decrypt".
"""

import base64
import calendar
import json
import os
import time
from dataclasses import dataclass, field

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from support.fakes.hsm import sign_digest
from support.fakes.vault import FakeResponse, FakeVault

from strongroom_client.common.aws_signature import AWSKeys, sign_request
from strongroom_node.sdk.crypto.mldsa import MLDSAPrivateKey, get_parameter_set

REGION = "eu-west-1"
CREDENTIALS = AWSKeys("AKIAIOSFODNN7EXAMPLE", "marked-secret")


class _KMSError(Exception):
    pass


def _list_algorithms(key):
    if isinstance(key, MLDSAPrivateKey):
        return ["ML_DSA_SHAKE_256"]
    if isinstance(key, rsa.RSAPrivateKey):
        return [f"RSASSA_{padding}_SHA_{bits}" for padding in ("PSS", "PKCS1_V1_5") for bits in (256, 384, 512)]
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return [f"ECDSA_SHA_{min(key.key_size, 512)}"]
    return [] if isinstance(key, AESGCM) else ["ED25519_SHA_512"]


def _get_key_spec(key):
    if isinstance(key, MLDSAPrivateKey):
        return f"ML_DSA_{get_parameter_set(key.public_key())}"
    if isinstance(key, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey):
        return ("RSA_" if isinstance(key, rsa.RSAPrivateKey) else "ECC_NIST_P") + str(key.key_size)
    return "SYMMETRIC_DEFAULT" if isinstance(key, AESGCM) else "ECC_NIST_EDWARDS25519"


def _decode_limited(text):
    """Decode `Message` or `Plaintext`, which have at most 4,096 bytes."""
    content = base64.b64decode(text)
    if len(content) > 4096:
        raise _KMSError("ValidationException")
    return content


def _sign(key, body):
    algorithm, message = body["SigningAlgorithm"], _decode_limited(body["Message"])
    if algorithm not in _list_algorithms(key):
        raise _KMSError("InvalidKeyUsageException")
    if algorithm.startswith("ML_DSA"):
        assert message
        return {"RAW": key.sign, "EXTERNAL_MU": key.sign_mu}[body["MessageType"]](message)
    if algorithm.startswith("ED25519"):
        assert body["MessageType"] == "RAW"
        return key.sign(message)
    assert body["MessageType"] == "DIGEST"
    salt_bytes = len(message) if "PSS" in algorithm else None
    return sign_digest(key, message, getattr(hashes, f"SHA{algorithm[-3:]}")(), salt_bytes)


@dataclass(slots=True)
class FakeAWSKMS(FakeVault):
    keys: dict = field(default_factory=dict)
    """Private keys and `AESGCM` objects by key ID."""
    states: dict = field(default_factory=dict)
    """The states of the keys that are not `Enabled`."""
    is_down: bool = False

    def respond(self, request):
        if self.is_down:
            return FakeResponse(500, b'{"__type": "KMSInternalException"}')
        try:
            self._authenticate(request)
            response = self._dispatch(request.headers["X-Amz-Target"], request.json)
        except _KMSError as error:
            return FakeResponse(400, json.dumps({"__type": error.args[0]}).encode())
        return FakeResponse(
            200, json.dumps(response, default=lambda content: base64.b64encode(content).decode()).encode()
        )

    def _authenticate(self, request):
        signed_at = calendar.timegm(time.strptime(request.headers["X-Amz-Date"], "%Y%m%dT%H%M%SZ"))
        protocol = {name: request.headers[name] for name in ("Content-Type", "X-Amz-Target")}
        expected = sign_request(CREDENTIALS, "kms", REGION, self.address, request.body, signed_at, protocol)
        if request.headers["Authorization"] != expected["Authorization"]:
            raise _KMSError("InvalidSignatureException")

    def _dispatch(self, target, body):
        if (key := self.keys.get(body["KeyId"])) is None:
            raise _KMSError("NotFoundException")
        state = self.states.get(body["KeyId"], "Enabled")
        if state != "Enabled" and not target.endswith("DescribeKey"):
            raise _KMSError("DisabledException" if state == "Disabled" else "KMSInvalidStateException")
        context = json.dumps(body.get("EncryptionContext", {}), sort_keys=True).encode()
        match target.split("."):
            case "TrentService", "DescribeKey":
                return {"KeyMetadata": {"KeyId": body["KeyId"], "KeyState": state, "KeySpec": _get_key_spec(key)}}
            case "TrentService", "GetPublicKey" if not isinstance(key, AESGCM):
                encoding = serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
                return {"PublicKey": key.public_key().public_bytes(*encoding)}
            case "TrentService", "Sign":
                return {"Signature": _sign(key, body)}
            case "TrentService", "Encrypt" if isinstance(key, AESGCM):
                nonce = os.urandom(12)
                return {"CiphertextBlob": nonce + key.encrypt(nonce, _decode_limited(body["Plaintext"]), context)}
            case "TrentService", "Decrypt" if isinstance(key, AESGCM):
                blob = base64.b64decode(body["CiphertextBlob"])
                try:
                    return {"Plaintext": key.decrypt(blob[:12], blob[12:], context)}
                except InvalidTag, ValueError:
                    raise _KMSError("InvalidCiphertextException") from None
        raise _KMSError("InvalidKeyUsageException")
