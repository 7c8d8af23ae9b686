"""Wrap and unwrap data keys with a transit key on another server."""

import base64
import re
from typing import Any, Final

from strongroom_node.seals.transit.client import TransitClient, TransitRequestRejected
from strongroom_node.seals.transit.renewal import TransitTokenRenewer
from strongroom_node.seals.transit.settings import TransitSettings
from strongroom_storage.seal.errors import SealRefused, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey

_CIPHERTEXT: Final = re.compile(r"vault:(v[0-9]{1,9}):[A-Za-z0-9+/=]{1,4096}\Z")
_INVALID_RESPONSE: Final = "the response is not a valid transit response"


class TransitKeyService:
    """A transit key service. It needs only `update` on `<mount>/encrypt/<key>` and `<mount>/decrypt/<key>`."""

    def __init__(self, settings: TransitSettings) -> None:
        self._settings = settings
        self._client = TransitClient(settings)

    async def encrypt(self, data_key: bytes) -> WrappedKey:
        """Encrypt a data key with the latest key version. Raises SealUnavailable or SealRefused."""
        plaintext = base64.b64encode(data_key).decode()
        try:
            response = await self._client.post(self._settings.build_path("encrypt"), {"plaintext": plaintext})
        except TransitRequestRejected as error:
            raise SealRefused(str(error)) from None
        ciphertext = _require_string(response.data, "ciphertext")
        match = _CIPHERTEXT.match(ciphertext)
        if match is None:
            raise SealUnavailable(_INVALID_RESPONSE)
        settings = self._settings
        key_id = f"{settings.key_id_prefix}{settings.mount_path}/{settings.key_name}:{match[1]}"
        return WrappedKey(key_id, ciphertext.encode())

    async def decrypt(self, wrapped: WrappedKey) -> bytes:
        """Decrypt a data key of any key version. Raises UnwrapFailed, SealUnavailable or SealRefused."""
        try:
            ciphertext = wrapped.ciphertext.decode("ascii")
        except UnicodeDecodeError:
            ciphertext = ""
        if _CIPHERTEXT.match(ciphertext) is None:
            raise UnwrapFailed("the wrapped key is not a transit ciphertext")
        try:
            response = await self._client.post(self._settings.build_path("decrypt"), {"ciphertext": ciphertext})
        except TransitRequestRejected as error:
            raise UnwrapFailed(str(error)) from None
        try:
            return base64.b64decode(_require_string(response.data, "plaintext"), validate=True)
        except ValueError:
            raise SealUnavailable(_INVALID_RESPONSE) from None

    async def run(self) -> None:
        """Keep renewing the token, unless there is none or `disable_renewal` is set."""
        if self._settings.is_renewal_enabled and self._settings.token:
            await TransitTokenRenewer(self._client).run()

    def __repr__(self) -> str:
        """Show the key's path and the server's address."""
        settings = self._settings
        return f"{settings.mount_path}/{settings.key_name} at {settings.address}"


def _require_string(data: dict[str, Any] | None, name: str) -> str:
    value = (data or {}).get(name)
    if not isinstance(value, str):
        raise SealUnavailable(_INVALID_RESPONSE)
    return value
