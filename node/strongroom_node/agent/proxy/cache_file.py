"""The file of the persistent cache: a header, the key, a nonce, and the contents encrypted with AES-256-GCM. No I/O.

As in Vault, the file holds its own key, so anyone who also has the service account token can decrypt it. That
token is the additional authenticated data, so another pod cannot restore the file by accident.
"""

import secrets
from dataclasses import dataclass, field
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.agent.proxy.lease_record import LeaseRecord

FILE_BYTES_MAX: Final = 64 << 20
"""The file's size limit: four times `lease_cache.BYTES_MAX`, which excludes record metadata and template leases."""

_HEADER: Final = b"strongroom cache 1\n"
_KEY_BYTES: Final = 32
_NONCE_BYTES: Final = 12


class CacheFileInvalid(ValueError):
    """The cache file cannot be used. The message names the cause."""


@dataclass(frozen=True, slots=True, repr=False)
class TemplateLease:
    """The response that contains a template's leased secret. `fetched_at` is a Unix time."""

    body: bytes
    fetched_at: float


@dataclass(slots=True, repr=False)
class CacheContents:
    """The state that one agent process passes to the next. The templates' leases belong to the token in `login`."""

    login: bytes = b""
    """The response to the auto-auth login."""
    records: list[LeaseRecord] = field(default_factory=list)
    template_leases: dict[str, TemplateLease] = field(default_factory=dict)


def encrypt_contents(contents: CacheContents, service_account_token: bytes) -> bytes:
    """Return the bytes of a cache file, with a new key."""
    key, nonce = secrets.token_bytes(_KEY_BYTES), secrets.token_bytes(_NONCE_BYTES)
    return _HEADER + key + nonce + AESGCM(key).encrypt(nonce, msgspec.msgpack.encode(contents), service_account_token)


def decrypt_contents(file: bytes, service_account_token: bytes) -> CacheContents:
    """Parse the bytes of a cache file. Raises CacheFileInvalid."""
    if not file.startswith(_HEADER) or len(file) > FILE_BYTES_MAX:
        raise CacheFileInvalid("unsupported cache file format or version")
    nonce_offset = len(_HEADER) + _KEY_BYTES
    key, nonce = file[len(_HEADER) : nonce_offset], file[nonce_offset : nonce_offset + _NONCE_BYTES]
    try:
        plaintext = AESGCM(key).decrypt(nonce, file[nonce_offset + _NONCE_BYTES :], service_account_token)
        return msgspec.msgpack.decode(plaintext, type=CacheContents)
    except InvalidTag, ValueError, msgspec.DecodeError:
        raise CacheFileInvalid("the file is corrupt, or was written with a different service account token") from None
