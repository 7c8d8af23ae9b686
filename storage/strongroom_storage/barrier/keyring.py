"""The keyring: the encryption keys by term, and the rules for adding one. Pure: time and keys are passed in."""

from dataclasses import dataclass, field, replace
from typing import Final, Self

from strongroom_storage import codec
from strongroom_storage.crypto.aead import AEAD, KEY_BYTES
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.errors import CodecInvalid, StoreCorrupt

VERSION: Final = 1

# Vault's default, 90 % of AES-GCM's limit of 2**32. The margin covers encryptions whose count is lost in a crash.
OPERATIONS_MAX_DEFAULT: Final = 3_865_470_566
OPERATIONS_MAX_LOWER_BOUND: Final = 1_000_000  # the lowest `max_operations` that Vault accepts
INTERVAL_SECONDS_MIN: Final = 24 * 3600  # the shortest rotation interval that Vault accepts, apart from 0


@dataclass(frozen=True, slots=True)
class RotationConfig:
    """Automatic key rotation settings. An interval of 0 seconds disables time-based rotation."""

    operations_max: int = OPERATIONS_MAX_DEFAULT
    interval_seconds: int = 0
    is_enabled: bool = True

    def validate(self) -> Self:
        """Validate the configuration and return it. Raises ValueError with a message for the operator."""
        if self.operations_max < OPERATIONS_MAX_LOWER_BOUND or self.operations_max > OPERATIONS_MAX_DEFAULT:
            raise ValueError(
                f"max_operations must be between {OPERATIONS_MAX_LOWER_BOUND} and {OPERATIONS_MAX_DEFAULT}"
            )
        if self.interval_seconds and self.interval_seconds < INTERVAL_SECONDS_MIN:
            raise ValueError("interval must be 0 or at least 24 hours")
        return self


@dataclass(frozen=True, slots=True)
class KeyTerm:
    """One key of the keyring.

    `installed` is its install time in Unix seconds. `encryptions` is its encryption count, which survives restarts.
    """

    term: int
    key: SecretBytes = field(repr=False)
    installed: float
    encryptions: int = 0


@dataclass(frozen=True, slots=True)
class Keyring:
    """All key terms. The latest encrypts, and all of them decrypt. Immutable: each change returns a new keyring."""

    terms: tuple[KeyTerm, ...]
    rotation: RotationConfig = RotationConfig()

    @classmethod
    def create(cls, key: bytes, now: float) -> Self:
        """Create a keyring with a single term."""
        return cls((KeyTerm(1, SecretBytes(key), now),))

    @property
    def active(self) -> KeyTerm:
        """Return the term that is used for encryption."""
        return self.terms[-1]

    def with_new_term(self, key: bytes, now: float) -> Self:
        """Return a copy with a new active term."""
        return replace(self, terms=(*self.terms, KeyTerm(self.active.term + 1, SecretBytes(key), now)))

    def with_counts(self, encryptions: dict[int, int]) -> Self:
        """Return a copy with updated encryption counts per term. Counts never decrease."""
        terms = (
            replace(key_term, encryptions=max(key_term.encryptions, encryptions.get(key_term.term, 0)))
            for key_term in self.terms
        )
        return replace(self, terms=tuple(terms))

    def is_rotation_due(self, encryptions: int, now: float) -> bool:
        """Return whether the active term has reached its encryption limit or its maximum age."""
        rotation = self.rotation
        if not rotation.is_enabled:
            return False
        if encryptions >= rotation.operations_max:
            return True
        return bool(rotation.interval_seconds) and now >= self.active.installed + rotation.interval_seconds

    def encrypt(self, root_key: bytes, path: bytes) -> bytes:
        """Encrypt the keyring with the root key. The layout is: format version (1) | nonce | ciphertext | tag."""
        return bytes([VERSION]) + AEAD(root_key).seal(self.encode(), path)

    def encode(self) -> bytes:
        """Encode the keyring with its keys in plaintext. The caller must encrypt the result."""
        terms = [
            [key_term.term, key_term.key.reveal(), key_term.installed, key_term.encryptions] for key_term in self.terms
        ]
        rotation = [self.rotation.operations_max, self.rotation.interval_seconds, self.rotation.is_enabled]
        return codec.pack({"terms": terms, "rotation": rotation})

    def extends(self, other: Keyring) -> bool:
        """Return whether this keyring has every term of another, with the same key."""
        keys = {term.term: term.key for term in self.terms}
        return all(keys.get(term.term) == term.key for term in other.terms)

    @classmethod
    def decrypt(cls, root_key: bytes, path: bytes, sealed: bytes) -> Self:
        """Decrypt the output of `encrypt`. Raises FrameInvalid for a wrong root key, StoreCorrupt for corrupt data."""
        if sealed[:1] != bytes([VERSION]):
            raise StoreCorrupt(f"the keyring has an unsupported format; this version supports {VERSION}")
        return cls.decode(AEAD(root_key).open(sealed, path, 1))

    @classmethod
    def decode(cls, plaintext: bytes) -> Self:
        """Decode the output of `encode`. Raises StoreCorrupt."""
        try:
            stored = codec.unpack(plaintext)
            terms = tuple(
                KeyTerm(int(key_term), SecretBytes(key), float(installed), int(encryptions))
                for key_term, key, installed, encryptions in stored["terms"]
            )
            operations_max, interval_seconds, is_enabled = stored["rotation"]
        except (CodecInvalid, KeyError, TypeError, ValueError) as error:
            raise StoreCorrupt("the keyring cannot be decoded") from error
        if not terms or any(len(key_term.key) != KEY_BYTES for key_term in terms):
            raise StoreCorrupt("the keyring is empty or contains a key of invalid length")
        return cls(terms, RotationConfig(int(operations_max), int(interval_seconds), bool(is_enabled)))

    def wipe(self) -> None:
        """Overwrite all keys."""
        for term in self.terms:
            term.key.wipe()
