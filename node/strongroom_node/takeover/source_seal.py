"""Decrypt the keys that a Vault or OpenBao server encrypted with its auto-unseal seal, to take over its data.

Our seal of the same type calls the KMS or HSM. The blobs of Vault and OpenBao have a different envelope format than
ours, and no encryption context or associated data.
"""

import re
from asyncio import Runner
from collections.abc import Awaitable, Callable
from typing import Any, Final

from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.seal import SealConfig
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url
from strongroom_node.seals.registry import create_seal
from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.keys import SourceSeal
from strongroom_node.takeover.seal_blob import SealBlob
from strongroom_storage.seal.errors import SealConfigInvalid, SealError
from strongroom_storage.seal.wrapped import WrappedKey

_MECHANISM_DIRECT: Final = 0
_MECHANISM_ENVELOPE: Final = 1
"""The `mechanism` of an AWS or GCP blob: the KMS has encrypted the value itself (direct) or a data key (envelope)."""

_BASE64URL: Final = re.compile(rb"[A-Za-z0-9_-]+")


def create_source_seal(config: ServerConfig, runner: Runner) -> SourceSeal | None:
    """Create the old server's active seal; None for Shamir's. Raises TakeoverFailed."""
    stanza = next((seal for seal in config.seals if not seal.disabled), SealConfig())
    if stanza.type == "shamir":
        return None
    if stanza.type not in _DECRYPTERS:
        raise TakeoverFailed(f"a source with the seal {stanza.type} is not supported: migrate it to Shamir first")
    try:
        seal = create_seal(stanza.type, stanza.settings)
    except SealConfigInvalid as error:
        raise TakeoverFailed(f"the old configuration: {error}") from error

    def decrypt(blob: SealBlob) -> bytes:
        try:
            return runner.run(_DECRYPTERS[stanza.type](seal, blob))
        except SealError as error:
            raise TakeoverFailed(f"the old seal {stanza.type} cannot decrypt the source's keys: {error}") from error

    return SourceSeal(stanza.type, decrypt)


# A seal is `Any` below, because importing its class would need the optional library of every service.


async def _decrypt_static(seal: Any, blob: SealBlob) -> bytes:
    if (key := seal.get_key(blob.key_id)) is None:
        raise FormatInvalid("its key ID is neither current_key_id nor previous_key_id")
    return blob.decrypt(key.reveal())


async def _decrypt_transit(seal: Any, blob: SealBlob) -> bytes:
    plaintext: bytes = await seal.service.decrypt(WrappedKey(blob.key_id, blob.ciphertext))
    return plaintext


async def _decrypt_envelope(seal: Any, blob: SealBlob) -> bytes:
    decrypt: Callable[[WrappedKey], Awaitable[bytes]] = seal.service.decrypt_for_takeover
    if blob.mechanism == _MECHANISM_DIRECT:
        return await decrypt(WrappedKey(blob.key_id, blob.ciphertext))
    if blob.mechanism != _MECHANISM_ENVELOPE:
        raise FormatInvalid("its encryption mechanism is unknown")
    return blob.decrypt(await decrypt(WrappedKey(blob.key_id, blob.wrapped_key)))


async def _decrypt_azure(seal: Any, blob: SealBlob) -> bytes:
    wrapped_key = blob.wrapped_key
    if _BASE64URL.fullmatch(wrapped_key):  # older versions stored the key in base64url, as Azure returns it
        try:
            wrapped_key = decode_base64url(wrapped_key.decode())
        except Base64Invalid:
            raise FormatInvalid("its wrapped key is truncated") from None
    return blob.decrypt(await seal.service.decrypt(WrappedKey(blob.key_id, wrapped_key)))


async def _decrypt_pkcs11(seal: Any, blob: SealBlob) -> bytes:
    """Decrypt OpenBao's blob. Its key ID is `label:hex ID`. Its nonce is in `iv` or at the start of `ciphertext`."""
    label, _, hex_id = blob.key_id.rpartition(":")
    try:
        key_id = bytes.fromhex(hex_id)
    except ValueError:
        raise FormatInvalid("its key ID is not in OpenBao's format") from None
    plaintext: bytes = await seal.service.decrypt_for_takeover(label, key_id, blob.iv + blob.ciphertext)
    return plaintext


_DECRYPTERS: Final = {
    "awskms": _decrypt_envelope,
    "azurekeyvault": _decrypt_azure,
    "gcpckms": _decrypt_envelope,
    "pkcs11": _decrypt_pkcs11,
    "static": _decrypt_static,
    "transit": _decrypt_transit,
}
