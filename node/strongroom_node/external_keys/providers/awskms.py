"""The `awskms` provider: keys in AWS KMS.

Unlike the `awskms` seal, this provider signs its requests without the AWS SDK. The SDK would read the node's
environment and files even for a tenant's configuration.
"""

import re
from typing import Any, Final

from cryptography.hazmat.primitives.asymmetric import ed25519, mldsa

from strongroom_client.common.aws_signature import AWSKeys
from strongroom_node.external_keys.provider import Provider, ProviderContext, Settings
from strongroom_node.external_keys.signatures import SigningInput, load_der_public_key
from strongroom_node.sdk.cloud.aws.client import (
    AWS,
    AWSErrorResponse,
    AWSUnavailable,
    check_endpoint,
    describe_aws_error,
    load_node_credentials,
    resolve_endpoint,
)
from strongroom_node.sdk.cloud.aws.partitions import REGION
from strongroom_node.sdk.cloud.aws.recipients import SigningTargets, protect_aws_credentials
from strongroom_node.sdk.concurrency.throttling import retry_throttled
from strongroom_node.sdk.crypto.mldsa import MLDSAPublicKey
from strongroom_node.sdk.errors import (
    BadRequest,
    ObjectUnusable,
    SystemRejected,
    SystemThrottled,
    SystemUnreachable,
    UpstreamFailed,
)
from strongroom_node.sdk.external_keys import ExternalPublicKey
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.parsing.encoding import decode_base64, encode_base64
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.web import WebClient

MESSAGE_BYTES_MAX: Final = 4096
"""The KMS API's limit on `Message` of `Sign`, and on `Plaintext` of `Encrypt`."""

_INVALID_RESPONSE: Final = "the response is not a valid AWS KMS response"
_KEY_ERRORS: Final = frozenset({
    "DisabledException", "InvalidArnException", "KMSInvalidStateException", "KeyUnavailableException",
    "NotFoundException",
})  # fmt: skip
_INPUT_ERRORS: Final = frozenset({
    "IncorrectKeyException", "InvalidCiphertextException", "InvalidKeyUsageException", "UnsupportedOperationException",
    "ValidationException",
})  # fmt: skip


class AWSKeyClient:
    """Signs with asymmetric keys, and encrypts with symmetric ones."""

    def __init__(self, settings: Settings, context: ProviderContext) -> None:
        if not re.fullmatch(REGION, settings["region"]):
            raise BadRequest("region is not a valid AWS region name")
        if bool(settings["access_key"]) != bool(settings["secret_key"]):
            raise BadRequest("access_key and secret_key must be set together")
        if not settings["access_key"]:
            if settings["session_token"]:
                raise BadRequest("session_token requires access_key")
            context.system.require_host_identity("set access_key and secret_key")
        credentials = [settings[name] for name in ("access_key", "secret_key", "session_token")]
        if not all(text.isascii() and text.isprintable() for text in credentials):  # for use in HTTP headers
            raise BadRequest("the credentials must be printable ASCII")
        check_endpoint("endpoint", settings["endpoint"])
        self._static_credentials = AWSKeys(*credentials) if settings["access_key"] else None
        self._region = settings["region"]
        self._url = settings["endpoint"] or resolve_endpoint("kms", self._region)[0]
        self._system = context.system
        self._web_client = WebClient()

    async def check_login(self) -> None:
        """Do nothing: the credentials may only allow calls on specific keys, so they cannot be tested without a key."""

    async def fetch_public_key(self, key: Settings) -> ExternalPublicKey | None:
        """Return the public key, or None for a symmetric key."""
        metadata = (await self._call("DescribeKey", key)).get("KeyMetadata")
        if not isinstance(metadata, dict):
            raise UpstreamFailed(_INVALID_RESPONSE)
        if (state := metadata.get("KeyState", "Enabled")) not in ("Enabled", "Updating"):
            raise ObjectUnusable(f"the key's state is {str(state)[:64]}")
        if metadata.get("KeySpec") == "SYMMETRIC_DEFAULT":
            return None
        if (usage := metadata.get("KeyUsage", "SIGN_VERIFY")) != "SIGN_VERIFY":
            raise BadRequest(
                f"the key's usage is {str(usage)[:64]}; use a SIGN_VERIFY key, or a symmetric encryption key"
            )
        return load_der_public_key(_decode_field(await self._call("GetPublicKey", key), "PublicKey"))

    async def sign(self, key: Settings, signing_input: SigningInput) -> bytes:
        """Sign the digest. An Ed25519 or ML-DSA key signs the whole message instead."""
        if isinstance(signing_input.public_key, ed25519.Ed25519PublicKey):
            algorithm = "ED25519_SHA_512"
            message = signing_input.message or b""
            message_type = "RAW"
            if len(message) > MESSAGE_BYTES_MAX:
                raise BadRequest(
                    f"AWS KMS signs at most {MESSAGE_BYTES_MAX} bytes with an Ed25519 key, and this message has "
                    f"{len(message)}; RSA and ECDSA keys have no such limit"
                )
        elif isinstance(signing_input.public_key, MLDSAPublicKey):
            algorithm = "ML_DSA_SHAKE_256"
            message = signing_input.message or b""
            message_type = "RAW"
            if not 0 < len(message) <= MESSAGE_BYTES_MAX:
                message = await self._system.run_blocking(_compute_mu, signing_input.public_key, message)
                message_type = "EXTERNAL_MU"
        else:
            padding = "RSASSA_PKCS1_V1_5" if signing_input.pss_salt_bytes is None else "RSASSA_PSS"
            algorithm = f"{padding if signing_input.is_rsa else 'ECDSA'}_SHA_{signing_input.require_kms_digest_bits()}"
            message = signing_input.digest
            message_type = "DIGEST"
        parameters = {"Message": encode_base64(message), "MessageType": message_type, "SigningAlgorithm": algorithm}
        return _decode_field(await self._call("Sign", key, **parameters), "Signature")

    async def encrypt(self, key: Settings, plaintext: bytes, associated_data: bytes) -> bytes:
        """Encrypt, with the associated data as the encryption context."""
        if len(plaintext) > MESSAGE_BYTES_MAX:
            raise BadRequest(f"AWS KMS encrypts at most {MESSAGE_BYTES_MAX} bytes")
        parameters = {"Plaintext": encode_base64(plaintext), **_build_encryption_context(associated_data)}
        return _decode_field(await self._call("Encrypt", key, **parameters), "CiphertextBlob")

    async def decrypt(self, key: Settings, ciphertext: bytes, associated_data: bytes) -> bytes:
        """Decrypt with the configured key only.

        The call includes the key ID, because KMS would otherwise use whichever key encrypted the ciphertext, even the
        seal's key.
        """
        parameters = {"CiphertextBlob": encode_base64(ciphertext), **_build_encryption_context(associated_data)}
        return _decode_field(await self._call("Decrypt", key, **parameters), "Plaintext")

    async def close(self) -> None:
        """Close the connections."""
        await self._web_client.close()

    async def _call(self, action: str, key: Settings, **parameters: object) -> dict[str, Any]:
        return await retry_throttled(lambda: self._call_once(action, {**parameters, "KeyId": key["kms_key_id"]}))

    async def _call_once(self, action: str, parameters: dict[str, object]) -> dict[str, Any]:
        try:
            aws = AWS(self._static_credentials or await load_node_credentials(self._system), self._system.now)
            return await aws.call_json(
                "kms", self._url, self._region, action, parameters, client=self._web_client, target="TrentService"
            )
        except AWSUnavailable as error:
            raise error.classify() from None
        except AWSErrorResponse as error:
            if error.code == "LimitExceededException":
                raise SystemThrottled(*error.messages) from None
            if error.code in _KEY_ERRORS:
                raise ObjectUnusable(describe_aws_error(error)) from None
            if error.code not in _INPUT_ERRORS:  # the credentials, their permissions or the account
                raise SystemRejected(*error.messages) from None
            # A validation error may quote the plaintext.
            raise BadRequest(error.messages[0] if action == "Encrypt" else describe_aws_error(error)) from None
        except UpstreamFailed as error:  # the SDK does not distinguish a missing role from an outage
            raise SystemUnreachable(*error.messages) from None


def _compute_mu(public_key: MLDSAPublicKey, message: bytes) -> bytes:
    """Return the 64 bytes that represent a message of any size in its signature (FIPS 204, section 6.2)."""
    hasher = mldsa.MLDSAMuHasher(public_key)
    hasher.update(message)
    return hasher.finalize()


def _build_encryption_context(associated_data: bytes) -> dict[str, object]:
    return {"EncryptionContext": {"associated_data": encode_base64(associated_data)}} if associated_data else {}


def _decode_field(response: dict[str, Any], name: str) -> bytes:
    try:
        return decode_base64(str(response[name]))
    except KeyError, ValueError:
        raise UpstreamFailed(_INVALID_RESPONSE) from None


def _protect_node_identity(request: Request, before: Settings, after: Settings) -> None:
    if not after.get("access_key"):  # a new endpoint needs a stored key again, even with `sudo`
        protect_aws_credentials(request, _extract_targets(before), _extract_targets(after))


def _extract_targets(values: Settings) -> SigningTargets:
    return SigningTargets(str(values.get("access_key") or ""), (str(values.get("endpoint") or ""),))


PROVIDER: Final = Provider(
    config_fields={
        "region": Text("Region of the keys.", required=True),
        "endpoint": Text("URL of KMS, such as a VPC endpoint.", default=""),
        "access_key": Text("Access key ID. Omit it to use the node's identity.", default=""),
        "secret_key": Text("Secret access key.", default="", secret=True),
        "session_token": Text("Session token of temporary credentials.", default="", secret=True),
    },
    key_fields={"kms_key_id": Text("ID, ARN or alias of the key.", required=True)},
    create_client=AWSKeyClient,
    check_write=_protect_node_identity,
)
