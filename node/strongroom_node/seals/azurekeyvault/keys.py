"""Wrap and unwrap data keys with a key in Azure Key Vault."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import structlog

from strongroom_node.sdk.cloud.azure.client import AzureClient, require_text
from strongroom_node.sdk.cloud.rest import CloudError, CloudThrottled
from strongroom_node.sdk.errors import RequestError, SystemRejected
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url, encode_base64url
from strongroom_storage.seal.errors import SealError, SealRefused, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey

CALL_TIMEOUT_SECONDS: Final = 30.0
"""Timeout for one wrap or unwrap: a login and two calls, with their retries."""

ALGORITHM: Final = "RSA-OAEP-256"

_VERSION: Final = re.compile(r"[0-9A-Za-z]{1,64}")
_LOGIN_ERROR_CODE: Final = re.compile(r"AADSTS\d+")
_INVALID_RESPONSE: Final = "the response is not a valid Key Vault response"
_log = structlog.get_logger("seal")


class AzureKeyService:
    """A Key Vault key service. It needs the key permissions `get`, `wrapKey` and `unwrapKey`.

    A wrapped key records only the key's version. Its vault and name always come from the configuration, so that write
    access to the disk cannot direct the node and its access token to another vault.
    """

    def __init__(self, client: AzureClient, key_url: str) -> None:
        self._client = client
        self._key_url = key_url

    async def encrypt(self, data_key: bytes) -> WrappedKey:
        """Wrap a data key with the key's latest version. Raises SealUnavailable or SealRefused."""
        async with _translate_errors():
            version = await self._fetch_latest_version()
            return WrappedKey(version, await self._call_key_operation(version, "wrap", data_key))

    async def decrypt(self, wrapped: WrappedKey) -> bytes:
        """Unwrap a data key. Raises UnwrapFailed, SealUnavailable or SealRefused."""
        if not _VERSION.fullmatch(wrapped.key_id):
            raise UnwrapFailed("the stored key was not wrapped by Azure Key Vault")
        async with _translate_errors():
            try:
                return await self._call_key_operation(wrapped.key_id, "unwrap", wrapped.ciphertext)
            except CloudError as error:
                if error.status not in {400, 404}:
                    raise
                # Check that the key exists. A deleted key is recoverable, so it must cause SealRefused instead.
                await self._fetch_latest_version()
                raise UnwrapFailed("the stored key was not wrapped by a version of this key, or was changed") from None

    async def run(self) -> None:
        """Do nothing: access tokens are replaced on demand."""

    async def _fetch_latest_version(self) -> str:
        key = (await self._client.call_key_vault("GET", self._key_url, operation="read the key")).get("key")
        version = require_text(key, "kid").rpartition("/")[2] if isinstance(key, dict) else ""
        if not _VERSION.fullmatch(version):
            raise SealUnavailable(_INVALID_RESPONSE)
        return version

    async def _call_key_operation(self, version: str, verb: str, value: bytes) -> bytes:
        response = await self._client.call_key_vault(
            "POST",
            f"{self._key_url}/{version}/{verb}key",
            operation=f"{verb} a key",
            json={"alg": ALGORITHM, "value": encode_base64url(value)},
            is_idempotent=True,
        )
        return decode_base64url(require_text(response, "value").rstrip("="))

    def __repr__(self) -> str:
        """Show the key's URL."""
        return self._key_url


@asynccontextmanager
async def _translate_errors() -> AsyncIterator[None]:
    """Translate failures into seal errors. The seal status is unauthenticated, so Azure's message is only logged."""
    try:
        async with asyncio.timeout(CALL_TIMEOUT_SECONDS):
            yield
    except RequestError as error:
        _log.warning("call to Azure Key Vault failed", error=error.messages[0])
        raise _classify_error(error) from None
    except Base64Invalid:
        raise SealUnavailable(_INVALID_RESPONSE) from None
    except TimeoutError:
        raise SealUnavailable(f"no response from Azure within {CALL_TIMEOUT_SECONDS:.0f} seconds") from None


def _classify_error(error: RequestError) -> SealError:
    if isinstance(error, CloudError):
        return SealRefused(f"Key Vault rejected the call: {error.code if error.code.isalnum() else error.status}")
    if isinstance(error, SystemRejected):
        code = _LOGIN_ERROR_CODE.search(error.messages[0])
        return SealRefused("the login to Azure failed" + (f": {code[0]}" if code else ""))
    if isinstance(error, CloudThrottled):
        return SealUnavailable("Azure is throttling the calls")
    return SealUnavailable("Azure is unreachable, or responds with server errors")
