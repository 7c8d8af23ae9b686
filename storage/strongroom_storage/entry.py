"""The format of keys and records in the store, and their size limits.

A record is what a backend stores under a key: index of the last change (8 bytes, big-endian) | flags (1) | body.
"""

from struct import Struct
from typing import Final

from strongroom_storage.errors import KeyInvalid, KeyTooLong

KEY_BYTES_MAX: Final = 500  # LMDB allows 511; the rest is reserved for internal use.
VALUE_BYTES_MAX: Final = 1 << 20  # Vault's max_entry_size default.
TRANSACTION_BYTES_MAX: Final = 8 << 20  # One journal record and one network frame must hold it.

INDEX: Final = Struct(">Q")
FLAGS_OFFSET: Final = INDEX.size
BODY_OFFSET: Final = FLAGS_OFFSET + 1

# The flags identify how the body is encrypted. A reader expects one kind and rejects the others, so that a record
# forged with disk access is never mistaken for one that the keyring authenticated.
FLAGS_BARRIER: Final = 0
FLAGS_PLAIN: Final = 1
FLAGS_ROOT_KEY: Final = 2

# Internal keys start with NUL, which is forbidden in callers' keys.
RESERVED_PREFIX: Final = b"\x00"
FIRST_DATA_KEY: Final = b"\x01"  # all internal keys sort before this one
APPLIED_KEY: Final = b"\x00applied"  # index (8) | term (8) of the last applied command
# Followed by the name of a class of records, such as "policy". The value is the change counter of that class (8 bytes).
GENERATION_PREFIX: Final = b"\x00generation/"

# A namespace stores its records under `ns/<namespace ID>/`. The root namespace uses the same layout without a prefix.
NAMESPACE_PREFIX: Final = "ns/"

KEYRING_KEY: Final = b"core/keyring"

# Keys that must be readable before unsealing. Only these may hold plain or root-key-encrypted records, and the barrier
# rejects them for ordinary values. The key, not the flags, determines how a record must be encrypted.
BOOTSTRAP_PREFIXES: Final = (KEYRING_KEY, b"core/seal", b"core/recovery", b"core/hsm/")
# Every write tests its keys, and a test of the first byte is several times cheaper than `startswith`.
_BOOTSTRAP_INITIALS: Final = frozenset(prefix[0] for prefix in BOOTSTRAP_PREFIXES)


def encode_key(path: str) -> bytes:
    """Validate a path and encode it as a storage key. Raises KeyTooLong or KeyInvalid."""
    try:
        key = path.encode()
    except UnicodeEncodeError as error:
        raise KeyInvalid("the path is not valid Unicode") from error
    if len(key) > KEY_BYTES_MAX:
        raise KeyTooLong(f"the path is longer than {KEY_BYTES_MAX} bytes")
    # Search the string, not the bytes: `in` on bytes first tries its operand as an integer and is ten times slower.
    if not path or path[-1] == "/":
        raise KeyInvalid("a key must not be empty or end with a slash")
    if "\x00" in path:
        raise KeyInvalid("a key must not contain a NUL character")
    if ".." in path and ".." in path.split("/"):
        raise KeyInvalid("a key must not contain a parent reference")
    return key


def is_bootstrap_key(key: bytes) -> bool:
    """Return whether a key's record is readable while the barrier is sealed."""
    return key.startswith(BOOTSTRAP_PREFIXES)


def encode_value_key(path: str) -> bytes:
    """Return the storage key for an encrypted value. Raises KeyInvalid or KeyTooLong."""
    key = encode_key(path)
    if key[0] in _BOOTSTRAP_INITIALS and is_bootstrap_key(key):
        raise KeyInvalid("this key is reserved for records that are readable while sealed")
    return key


def encode_plain_key(path: str) -> bytes:
    """Return the storage key for a record that is readable while sealed. Raises KeyInvalid or KeyTooLong."""
    key = encode_key(path)
    if not is_bootstrap_key(key) or key == KEYRING_KEY:
        raise KeyInvalid("a plaintext record cannot be stored under this key")
    return key


def read_record_index(record: bytes) -> int:
    """Return the index of a record's last change."""
    index: int = INDEX.unpack_from(record)[0]
    return index
