"""Transit's operations with an exported key. A ciphertext is `vault:vN:`, then in base64 a nonce and AES-GCM's output.

Only the cache imports this module, which needs the extra `encryption`.
"""

import hmac
import os
from binascii import a2b_base64
from collections.abc import Mapping
from typing import Any, Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_client.errors import ContentInvalid
from strongroom_client.transit.api import Operation
from strongroom_client.transit.items import Item, encode_base64

NONCE_BYTES: Final = 12


class ExportedKey:
    """The usable versions of a key, from the base64 of each by its number. Threads may share it."""

    def __init__(self, export: Mapping[str, str], *, is_hmac: bool) -> None:
        load = bytes if is_hmac else AESGCM
        self.export = export
        self.versions: dict[int, Any] = {int(number): load(a2b_base64(text)) for number, text in export.items()}
        self._latest_version = max(self.versions, default=0)  # a rotation during the export can retire all of them
        self._prefix = f"vault:v{self._latest_version}:"

    def run(self, operation: Operation, item: Item) -> Any:
        """Return what the server would for an item. Raises ContentInvalid."""
        value, associated_data, version = item
        if operation != "encrypt":
            if (material := self.versions.get(version)) is None:
                raise ContentInvalid(f"version {version} of the key is retired, or does not exist")
            if operation == "hmac":
                return f"vault:v{version}:{encode_base64(hmac.digest(material, value, 'sha256'))}"
            value = _decrypt(material, value, associated_data)
            if operation == "decrypt":
                return value
        nonce = os.urandom(NONCE_BYTES)  # noqa: TID251 -- the client is installed without the storage layer
        cipher = self.versions[self._latest_version]
        return self._prefix + encode_base64(nonce + cipher.encrypt(nonce, value, associated_data))


def _decrypt(cipher: AESGCM, ciphertext: str, associated_data: bytes) -> bytes:
    try:
        # Servers ignore line breaks, so a stored value may have them.
        blob = a2b_base64(ciphertext.split(":", 2)[2], strict_mode=True, ignorechars=b"\r\n")
        return cipher.decrypt(blob[:NONCE_BYTES], blob[NONCE_BYTES:], associated_data)
    except ValueError, InvalidTag:
        raise ContentInvalid("the ciphertext is corrupt, or has another key or other associated data") from None
