"""The `static` seal: auto-unseal with a 32-byte key from a file, the environment or the configuration."""

import base64
import binascii
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from strongroom_client.common.paths import is_file
from strongroom_node.seals.references import ReferenceInvalid, resolve_bytes
from strongroom_node.seals.registry import SealType
from strongroom_node.seals.stanza import SealStanza
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.envelope import open_envelope, read_envelope_key_id, seal_envelope
from strongroom_storage.seal.errors import SealConfigInvalid, UnwrapFailed
from strongroom_storage.seal.protocol import SealHealth
from strongroom_storage.seal.shares import KEY_BYTES


class StaticSeal:
    """AES-256-GCM with a configured key. Every blob records its key ID, so the previous key can still decrypt it."""

    kind = "static"
    stores_keys = True

    def __init__(self, current_id: str, keys: Mapping[str, SecretBytes]) -> None:
        self._current_id = current_id
        self._keys = dict(keys)

    async def wrap(self, key: bytes) -> bytes:
        """Encrypt `key` with the current key."""
        return seal_envelope(self._keys[self._current_id].reveal(), self._current_id, key)

    async def unwrap(self, blob: bytes) -> SecretBytes:
        """Decrypt a blob with the current or the previous key. Raises UnwrapFailed."""
        key_id = read_envelope_key_id(blob)
        key = self._keys.get(key_id)
        if key is None:
            raise UnwrapFailed(
                f"the stored key was wrapped with {key_id!r}, which is neither current_key_id nor previous_key_id"
            )
        return SecretBytes(open_envelope(key.reveal(), blob))

    def get_key(self, key_id: str) -> SecretBytes | None:
        """Return the current or the previous key by its ID."""
        return self._keys.get(key_id)

    def is_current(self, blob: bytes) -> bool:
        """Return whether the current key wrapped the blob."""
        return read_envelope_key_id(blob) == self._current_id

    async def health(self) -> SealHealth:
        """Report healthy: the key is in memory."""
        return SealHealth(is_healthy=True)

    async def run(self) -> None:
        """Do nothing: this seal has no background work."""

    def __repr__(self) -> str:
        """Show only the key ID."""
        return f"<StaticSeal {self._current_id!r}>"


def read_key(setting: str, value: str, environment: Mapping[str, str] = os.environ) -> SecretBytes:
    """Load a key from a setting: `file://PATH`, `env://NAME`, `string://KEY`, or the key itself.

    The key is 32 bytes: raw, in hexadecimal, or in base64 (either alphabet). A trailing newline is ignored. Raises
    SealConfigInvalid, which names the setting but never the key.
    """
    try:
        key = _decode_key(resolve_bytes(value, environment))
    except ReferenceInvalid as error:
        raise SealConfigInvalid(f'seal "static": {setting}: {error}') from None
    if key is None and value.startswith("string://"):
        key = _decode_key(value.encode())  # a raw key that starts with this text may already protect a store
    # Any key fails as a relative path if the working directory cannot be entered.
    if key == value.encode() and is_file(value, on_error=value.startswith("/")):
        raise SealConfigInvalid(
            f'seal "static": {setting} is the name of a file, and that name would be the key: write file://PATH. If a'
            " store was initialized with it, write string://PATH, and then rotate the key"
        )
    if key is None:
        raise SealConfigInvalid(
            f'seal "static": {setting} must be a 32-byte key: raw, in hexadecimal or in base64{_suggest_fix(value)}'
        )
    return SecretBytes(key)


def create_seal(settings: Mapping[str, Any]) -> StaticSeal:
    """Create the seal from its stanza. Raises SealConfigInvalid."""
    stanza = SealStanza("static", settings)
    current_id = stanza.require_string("current_key_id")
    keys = {current_id: read_key("current_key", stanza.require_string("current_key"))}
    previous_id = stanza.get_string("previous_key_id")
    previous_key = stanza.get_string("previous_key")
    if bool(previous_id) != bool(previous_key):
        raise stanza.build_error("previous_key and previous_key_id must be set together")
    if previous_id:
        if previous_id == current_id:  # a blob's key ID would be ambiguous
            raise stanza.build_error("current_key_id and previous_key_id must differ")
        keys[previous_id] = read_key("previous_key", previous_key)
    return StaticSeal(current_id, keys)


def _suggest_fix(value: str) -> str:
    """Return a hint for an invalid key.

    A value that looks like a path is included only if the file exists, because a base64 key may start with a slash.
    """
    if value.startswith(("file://", "env://")):
        return f"; {value} does not contain such a key (`openssl rand -base64 32` generates a key)"
    if is_file(value, on_error=False):
        return f"; this is a path: write file://{Path(value).absolute()}"
    if value.startswith("$"):
        return "; to read an environment variable, write env://NAME"
    if value.startswith(("/", "~", "@", "file:")) or "." in value:
        return "; if this is a path, write file:///PATH"
    return ""


def _decode_key(raw: bytes) -> bytes | None:
    if len(raw) == KEY_BYTES:
        return raw
    text = raw.rstrip(b"\r\n")
    if len(text) == KEY_BYTES:
        return text
    try:
        key = binascii.unhexlify(text)
    except ValueError:
        try:
            key = base64.b64decode(
                text.translate(bytes.maketrans(b"-_", b"+/")) + b"=" * (-len(text) % 4), validate=True
            )
        except ValueError:
            return None
    return key if len(key) == KEY_BYTES else None


SEAL: Final = SealType("static", "Auto-unseal with a configured key.", create_seal)
