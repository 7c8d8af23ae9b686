"""The `gcpckms` seal: auto-unseal with a symmetric key of Google's Cloud KMS.

It uses envelope encryption, so KMS sees only a random, single-use data key; see `strongroom_storage.seal.wrapped`.
Source: https://cloud.google.com/kms/docs/data-integrity-guidelines
"""

import asyncio
import re
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import msgspec
import structlog

from strongroom_client.common.extras import format_install_hint
from strongroom_node.sdk.cloud.gcp.client import (
    KEY_FILE_CHARACTERS_MAX,
    GCPClient,
    ServiceAccountKey,
    convert_response,
    parse_key_file,
)
from strongroom_node.sdk.cloud.gcp.crc32c import compute_crc32c, encode_with_checksum
from strongroom_node.sdk.cloud.rest import CloudError, CloudThrottled
from strongroom_node.sdk.errors import BadRequest, RequestError, SystemRejected, SystemUnreachable
from strongroom_node.sdk.namespace import ROOT_NAMESPACE
from strongroom_node.seals.kms import KMSSeal
from strongroom_node.seals.registry import SealType
from strongroom_node.seals.stanza import SealStanza
from strongroom_storage.seal.errors import SealError, SealRefused, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey

KIND: Final = "gcpckms"
KMS: Final = "https://cloudkms.googleapis.com/v1"
CALL_TIMEOUT_SECONDS: Final = 30.0
"""Timeout for an entire call, including fetching an access token and retries after throttling."""
ADDITIONAL_DATA: Final = b"strongroom seal"
"""The additional authenticated data, which makes this seal reject another application's ciphertext under its key."""

_NAME_PATTERN: Final = re.compile(r"[\w-][\w.:-]{0,99}", re.ASCII)
_CORRUPTED_MESSAGE: Final = "a call to Cloud KMS was corrupted in transit: its checksum does not match"
_REASONS: Final = {
    "FAILED_PRECONDITION": "the key version is disabled or destroyed, or the key is not an encryption key",
    "NOT_FOUND": "there is no such key in this project and region",
    "PERMISSION_DENIED": "the credentials lack permission, the key does not exist, or the API is not enabled",
}

_log = structlog.get_logger("seal")


class _EncryptResponse(msgspec.Struct):
    name: str
    ciphertext: bytes
    checksum: int = msgspec.field(name="ciphertextCrc32c")
    is_plaintext_verified: bool = msgspec.field(name="verifiedPlaintextCrc32c", default=False)
    is_additional_data_verified: bool = msgspec.field(name="verifiedAdditionalAuthenticatedDataCrc32c", default=False)


class _DecryptResponse(msgspec.Struct):
    plaintext: bytes
    checksum: int = msgspec.field(name="plaintextCrc32c")


class CloudKMSKeyService:
    """One Cloud KMS key. It needs `cloudkms.cryptoKeyVersions.useToEncrypt` and `useToDecrypt`."""

    def __init__(self, key_name: str, credentials: ServiceAccountKey | None, user_agent: str = "") -> None:
        self._key_name = key_name
        self._headers = {"User-Agent": user_agent} if user_agent else {}
        self._gcp = GCPClient(
            lambda: credentials, require_host_identity=ROOT_NAMESPACE.require_host_identity, is_pooled=False
        )

    async def encrypt(self, data_key: bytes) -> WrappedKey:
        """Encrypt a data key with the primary version, whose name is the result's key ID."""
        response = await self._call_kms(
            "encrypt", encode_with_checksum("plaintext", data_key), ADDITIONAL_DATA, _EncryptResponse
        )
        is_verified = response.is_plaintext_verified and response.is_additional_data_verified
        if not is_verified or response.checksum != compute_crc32c(response.ciphertext):
            raise SealUnavailable(_CORRUPTED_MESSAGE)
        return WrappedKey(response.name, response.ciphertext)

    async def decrypt(self, wrapped: WrappedKey) -> bytes:
        """Decrypt a data key with any version of the configured key.

        The stored key ID is not used. Otherwise an attacker with write access to the disk could name their own key.
        """
        return await self._decrypt(wrapped.ciphertext, ADDITIONAL_DATA)

    async def decrypt_for_takeover(self, wrapped: WrappedKey) -> bytes:
        """Decrypt a key during a takeover (a migration from Vault). Vault uses no additional authenticated data."""
        return await self._decrypt(wrapped.ciphertext, b"")

    async def run(self) -> None:
        """Do nothing: access tokens are renewed on demand."""

    async def _decrypt(self, ciphertext: bytes, additional_data: bytes) -> bytes:
        fields = encode_with_checksum("ciphertext", ciphertext)
        response = await self._call_kms("decrypt", fields, additional_data, _DecryptResponse)
        if response.checksum != compute_crc32c(response.plaintext):
            raise SealUnavailable(_CORRUPTED_MESSAGE)
        return response.plaintext

    async def _call_kms[T](
        self, method: str, fields: Mapping[str, str], additional_data: bytes, response_type: type[T]
    ) -> T:
        url = f"{KMS}/{self._key_name}:{method}"
        body = {**fields, **encode_with_checksum("additionalAuthenticatedData", additional_data)}
        try:
            async with asyncio.timeout(CALL_TIMEOUT_SECONDS):
                response = await self._gcp.call(
                    "POST", url, operation=f"{method} a data key", json=body, headers=self._headers, is_idempotent=True
                )
            return convert_response(response, response_type)
        except TimeoutError:
            raise SealUnavailable("the request to Cloud KMS timed out") from None
        except (SystemUnreachable, SystemRejected, CloudError) as error:
            _log.warning("cloud kms call failed", reason=str(error))
            raise _classify_error(method, error) from None

    def __repr__(self) -> str:
        """Show the key's resource name."""
        return self._key_name


def _classify_error(method: str, error: RequestError) -> SealError:
    """Translate an error from GCP into a seal error.

    The result omits Google's message, because that message names keys and accounts and the seal status is public.
    """
    if isinstance(error, CloudThrottled):
        return SealUnavailable(f"GCP throttled the call to {method}")
    if isinstance(error, SystemUnreachable) or (
        isinstance(error, CloudError) and error.code in {"ABORTED", "CANCELLED"}
    ):
        return SealUnavailable(f"GCP or its metadata server is unreachable, or failed the call to {method}")
    if not isinstance(error, CloudError):
        return SealRefused("GCP rejected the credentials, or none were found")
    if error.code == "INVALID_ARGUMENT" and "checksum" in error.reason:
        return SealUnavailable(_CORRUPTED_MESSAGE)
    if error.code == "INVALID_ARGUMENT" and method == "decrypt":
        return UnwrapFailed("Cloud KMS: the stored key was not wrapped by this key, or was changed")
    return SealRefused(f"Cloud KMS rejected the call to {method}: {_REASONS.get(error.code, f'status {error.status}')}")


def _build_key_name(stanza: SealStanza) -> str:
    names = {name: stanza.require_string(name) for name in ("project", "key_ring", "crypto_key")}
    names["region"] = stanza.get_string("region", "global")
    for setting, name in names.items():
        if not _NAME_PATTERN.fullmatch(name):
            raise stanza.build_error(f"{setting} must be a plain ID, not a resource name")
    return "projects/{project}/locations/{region}/keyRings/{key_ring}/cryptoKeys/{crypto_key}".format_map(names)


def _load_credentials(stanza: SealStanza) -> ServiceAccountKey | None:
    """Load the key file that `credentials` names or contains. Return None for the default credentials."""
    source = stanza.get_string("credentials")
    if not source:
        if find_spec("google") is None or find_spec("google.auth") is None:
            raise stanza.build_error(f"google-auth is missing: set credentials, or {format_install_hint('gcp')}")
        return None
    try:
        if not source.lstrip("\ufeff \t\r\n").startswith("{"):
            with Path(source).open(encoding="utf-8") as file:
                source = file.read(KEY_FILE_CHARACTERS_MAX + 1)
        return parse_key_file(source)
    except OSError as error:
        raise stanza.build_error(f"cannot read the file in credentials: {error.strerror}") from None
    except ValueError:
        raise stanza.build_error("credentials must be the path of a JSON key file in UTF-8") from None
    except BadRequest as error:
        raise stanza.build_error(str(error)) from None


def create_seal(settings: Mapping[str, Any]) -> KMSSeal:
    """Create the seal from its stanza, without calling GCP. Raises SealConfigInvalid."""
    stanza = SealStanza(KIND, settings)
    user_agent = stanza.get_string("user_agent")
    if not user_agent.isprintable():
        raise stanza.build_error("user_agent must be one line of text")
    return KMSSeal(KIND, CloudKMSKeyService(_build_key_name(stanza), _load_credentials(stanza), user_agent))


SEAL: Final = SealType(KIND, "Auto-unseal with a key in Google Cloud KMS.", create_seal)
