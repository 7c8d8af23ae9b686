"""The `gcpckms` provider: keys in Google's Cloud KMS, each of which has one fixed algorithm."""

from typing import Any, Final

from strongroom_node.external_keys.provider import Provider, ProviderContext, Settings
from strongroom_node.external_keys.signatures import SigningInput, load_der_public_key
from strongroom_node.sdk.cloud.gcp.client import GCPClient, build_api_url, parse_key_file
from strongroom_node.sdk.cloud.gcp.crc32c import compute_crc32c, encode_with_checksum
from strongroom_node.sdk.concurrency.throttling import RETRY_TIMEOUT_SECONDS
from strongroom_node.sdk.crypto.certificates import parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest, ObjectUnusable, UpstreamFailed
from strongroom_node.sdk.external_keys import ExternalPublicKey
from strongroom_node.sdk.fields import Int, Text
from strongroom_node.sdk.parsing.encoding import decode_base64, encode_base64
from strongroom_node.seals.gcpckms import KMS

DATA_BYTES_MAX: Final = 65 << 10
"""Cloud KMS accepts 64 KiB, and adds less than 1 KiB to a ciphertext. The limit bounds the CPU time of a checksum."""

_SIGNING_ALGORITHMS: Final = ("EC_SIGN_", "RSA_SIGN_PKCS1_", "RSA_SIGN_PSS_")
_CORRUPTED_MESSAGE: Final = "a call to Cloud KMS was corrupted in transit, or its response is invalid"


class CloudKMSKeyClient:
    """Signs with asymmetric keys, and encrypts with symmetric ones."""

    def __init__(self, settings: Settings, context: ProviderContext) -> None:
        if not settings["credentials"]:
            context.system.require_host_identity("set credentials to a service account's key")
        credentials = parse_key_file(settings["credentials"]) if settings["credentials"] else None
        project = settings["project"]
        region = settings["region"]
        key_ring = settings["key_ring"]
        self._ring_url = build_api_url(KMS, "projects", project, "locations", region, "keyRings", key_ring)
        self._gcp = GCPClient(lambda: credentials, require_host_identity=context.system.require_host_identity)
        self._gcp.rest.retry_timeout_seconds = RETRY_TIMEOUT_SECONDS

    async def check_login(self) -> None:
        """Do nothing: the account may be authorized only for calls on specific keys."""

    async def fetch_public_key(self, key: Settings) -> ExternalPublicKey | None:
        """Return the public key, or None for a symmetric key."""
        url = self._build_version_url(key)
        version = await self._gcp.call("GET", url, operation="read the key version")
        if (state := version.get("state", "ENABLED")) != "ENABLED":
            raise ObjectUnusable(f"the key version's state is {str(state)[:64]}")
        if version.get("algorithm") in {"GOOGLE_SYMMETRIC_ENCRYPTION", "EXTERNAL_SYMMETRIC_ENCRYPTION"}:
            return None
        if not (algorithm := str(version.get("algorithm"))).startswith(_SIGNING_ALGORITHMS):
            raise BadRequest(
                f"the algorithm {algorithm[:64]} is not supported; use {'*, '.join(_SIGNING_ALGORITHMS)}*, or a"
                " symmetric encryption key"
            )
        response = await self._gcp.call("GET", f"{url}/publicKey", operation="read the public key")
        pem = str(response.get("pem", ""))
        if response.get("pemCrc32c") != str(compute_crc32c(pem.encode())) or not (blocks := parse_pem_blocks(pem)):
            raise UpstreamFailed(_CORRUPTED_MESSAGE)
        return load_der_public_key(blocks[0].der)

    async def sign(self, key: Settings, signing_input: SigningInput) -> bytes:
        """Sign the digest, or the whole message if the key is Ed25519.

        The request needs no CRC, because the node verifies the returned signature.
        """
        if signing_input.hash is None:
            body: dict[str, Any] = {"data": encode_base64(signing_input.message or b"")}
        else:
            body = {"digest": {f"sha{signing_input.require_kms_digest_bits()}": encode_base64(signing_input.digest)}}
        return _decode_and_verify_crc(
            await self._post(self._build_version_url(key), "asymmetricSign", body), "signature"
        )

    async def encrypt(self, key: Settings, plaintext: bytes, associated_data: bytes) -> bytes:
        """Encrypt with the configured version."""
        body = _encode_body("plaintext", plaintext, associated_data)
        return _decode_and_verify_crc(await self._post(self._build_version_url(key), "encrypt", body), "ciphertext")

    async def decrypt(self, key: Settings, ciphertext: bytes, associated_data: bytes) -> bytes:
        """Decrypt with the key version that is recorded in the ciphertext."""
        body = _encode_body("ciphertext", ciphertext, associated_data)
        url = build_api_url(self._ring_url, "cryptoKeys", key["crypto_key"])
        return _decode_and_verify_crc(await self._post(url, "decrypt", body), "plaintext")

    async def close(self) -> None:
        """Close the connections."""
        await self._gcp.close()

    def _build_version_url(self, key: Settings) -> str:
        return build_api_url(self._ring_url, "cryptoKeys", key["crypto_key"], "cryptoKeyVersions", str(key["version"]))

    async def _post(self, url: str, method: str, body: dict[str, Any]) -> dict[str, Any]:
        return await self._gcp.call("POST", f"{url}:{method}", operation=method, json=body, is_idempotent=True)


def _encode_body(name: str, content: bytes, associated_data: bytes) -> dict[str, str]:
    if max(len(content), len(associated_data)) > DATA_BYTES_MAX:
        raise BadRequest("Cloud KMS accepts at most 64 KiB")
    return encode_with_checksum(name, content) | encode_with_checksum("additionalAuthenticatedData", associated_data)


def _decode_and_verify_crc(response: dict[str, Any], name: str) -> bytes:
    try:
        content = decode_base64(str(response.get(name, "")))
    except ValueError:
        raise UpstreamFailed(_CORRUPTED_MESSAGE) from None
    if response.get(f"{name}Crc32c") != str(compute_crc32c(content)):
        raise UpstreamFailed(_CORRUPTED_MESSAGE)
    return content


PROVIDER: Final = Provider(
    config_fields={
        "project": Text("Project of the key ring.", required=True),
        "region": Text("Location of the key ring.", default="global"),
        "key_ring": Text("Name of the key ring.", required=True),
        "credentials": Text(
            "A service account's JSON key. Omit it to use the node's identity.", default="", secret=True
        ),
    },
    key_fields={
        "crypto_key": Text("Name of the key.", required=True),
        "version": Int("Version of the key.", required=True),
    },
    create_client=CloudKMSKeyClient,
)
