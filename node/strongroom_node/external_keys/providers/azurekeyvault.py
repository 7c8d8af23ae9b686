"""The `azurekeyvault` provider: keys in Azure Key Vault or a Managed HSM."""

import re
from typing import Any, Final

from cryptography.hazmat.primitives.asymmetric import ec, rsa

from strongroom_node.external_keys.provider import Provider, ProviderContext, Settings
from strongroom_node.external_keys.signatures import SigningInput, encode_ecdsa_signature
from strongroom_node.sdk.cloud.azure.client import (
    AzureClient,
    AzureCredentials,
    create_rest_client,
    find_environment,
    quote_segment,
    require_text,
)
from strongroom_node.sdk.concurrency.throttling import RETRY_TIMEOUT_SECONDS
from strongroom_node.sdk.errors import BadRequest, ObjectUnusable, UpstreamFailed
from strongroom_node.sdk.external_keys import ExternalPublicKey
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.parsing.encoding import decode_base64url, encode_base64url
from strongroom_node.seals.azurekeyvault.keys import ALGORITHM

_VAULT_NAME: Final = re.compile(r"[A-Za-z0-9-]{1,63}")
_CURVES: Final = {"P-256": ec.SECP256R1(), "P-384": ec.SECP384R1(), "P-521": ec.SECP521R1()}
_INVALID_RESPONSE: Final = "the response is not a valid Key Vault response"


class AzureKeyClient:
    """Signs with RSA and EC keys, and encrypts with RSA keys."""

    def __init__(self, settings: Settings, context: ProviderContext) -> None:
        if not settings["client_secret"]:
            context.system.require_host_identity("set tenant_id, client_id and client_secret")
        environment = find_environment(settings["environment"])
        suffixes = environment.key_vault_suffix, environment.key_vault_suffix.replace("vault.", "managedhsm.", 1)
        suffix = settings["resource"] or suffixes[0]
        if suffix not in suffixes:  # other hosts must not receive the access token
            raise BadRequest(f"resource must be {' or '.join(suffixes)}")
        if not _VAULT_NAME.fullmatch(settings["vault_name"]):
            raise BadRequest("vault_name must be a name consisting of letters, digits and hyphens, not a URL")
        credentials = AzureCredentials(
            environment, settings["tenant_id"], settings["client_id"], settings["client_secret"]
        )
        self._url = f"https://{settings['vault_name']}.{suffix}"
        self._client = AzureClient(credentials, create_rest_client())
        self._client.rest.retry_timeout_seconds = RETRY_TIMEOUT_SECONDS

    async def check_login(self) -> None:
        """Do nothing, because the Azure identity may have access only to specific keys."""

    async def fetch_public_key(self, key: Settings) -> ExternalPublicKey:
        """Return the public key of an RSA or EC key."""
        response = await self._client.call_key_vault("GET", self._build_url(key), operation="read the key")
        if isinstance(attributes := response.get("attributes"), dict) and attributes.get("enabled") is False:
            raise ObjectUnusable("the key is disabled")
        jwk = response.get("key")
        if not isinstance(jwk, dict):
            raise UpstreamFailed(_INVALID_RESPONSE)
        operations = jwk.get("key_ops")
        if isinstance(operations, list) and not any(name in operations for name in ("sign", "encrypt", "decrypt")):
            raise BadRequest("the key's permitted operations include none of sign, encrypt and decrypt")
        try:
            if jwk.get("kty") in {"RSA", "RSA-HSM"}:
                return rsa.RSAPublicNumbers(*(int.from_bytes(_decode_field(jwk, name)) for name in "en")).public_key()
            if (curve := _CURVES.get(str(jwk.get("crv")))) is not None:
                x, y = (int.from_bytes(_decode_field(jwk, name)) for name in "xy")
                return ec.EllipticCurvePublicNumbers(x, y, curve).public_key()
        except ValueError:
            raise UpstreamFailed(_INVALID_RESPONSE) from None
        raise BadRequest("the key is neither an RSA key nor on the curve P-256, P-384 or P-521")

    async def sign(self, key: Settings, signing_input: SigningInput) -> bytes:
        """Sign the digest."""
        family = "ES" if not signing_input.is_rsa else "RS" if signing_input.pss_salt_bytes is None else "PS"
        algorithm = f"{family}{signing_input.require_kms_digest_bits()}"
        signature = await self._call_key_operation(key, "sign", algorithm, signing_input.digest)
        return signature if signing_input.is_rsa else encode_ecdsa_signature(signature)

    async def encrypt(self, key: Settings, plaintext: bytes, associated_data: bytes) -> bytes:
        """Encrypt with RSA-OAEP-256."""
        _reject_associated_data(associated_data)
        return await self._call_key_operation(key, "encrypt", ALGORITHM, plaintext)

    async def decrypt(self, key: Settings, ciphertext: bytes, associated_data: bytes) -> bytes:
        """Decrypt with RSA-OAEP-256."""
        _reject_associated_data(associated_data)
        return await self._call_key_operation(key, "decrypt", ALGORITHM, ciphertext)

    async def close(self) -> None:
        """Close the connections."""
        await self._client.rest.close()

    def _build_url(self, key: Settings) -> str:
        return f"{self._url}/keys/{quote_segment(key['key_name'])}/{quote_segment(key['version'])}"

    async def _call_key_operation(self, key: Settings, verb: str, algorithm: str, value: bytes) -> bytes:
        url = f"{self._build_url(key)}/{verb}"
        body = {"alg": algorithm, "value": encode_base64url(value)}
        response = await self._client.call_key_vault("POST", url, operation=verb, json=body, is_idempotent=True)
        return _decode_field(response, "value")


def _reject_associated_data(associated_data: bytes) -> None:
    if associated_data:
        raise BadRequest("an RSA key does not support associated_data")


def _decode_field(document: dict[str, Any], name: str) -> bytes:
    try:
        return b"" if document.get(name) == "" else decode_base64url(require_text(document, name).rstrip("="))
    except ValueError:
        raise UpstreamFailed(_INVALID_RESPONSE) from None


PROVIDER: Final = Provider(
    config_fields={
        "vault_name": Text("Name of the Key Vault or Managed HSM.", required=True),
        "resource": Text("DNS suffix, such as managedhsm.azure.net.", default=""),
        "environment": Text("Name of the Azure cloud.", default=""),
        "tenant_id": Text("Tenant of the application.", default=""),
        "client_id": Text("Client ID of the application, or of the node's user-assigned identity.", default=""),
        "client_secret": Text(
            "Secret of the application. Omit it to use the node's identity.", default="", secret=True
        ),
    },
    key_fields={
        "key_name": Text("Name of the key.", required=True),
        "version": Text("Version of the key.", required=True),
    },
    create_client=AzureKeyClient,
)
