"""The in-memory keys of an unsealed barrier, which encrypt and decrypt records and track the stored keyring."""

import hmac
from collections.abc import Callable
from typing import Final

from strongroom_storage.backend import Backend
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.barrier.root_key_transfer import (
    NEW_ROOT_KEY_STORAGE_KEY,
    RootKeyCandidates,
    decrypt_successor_key,
    encrypt_successor_key,
)
from strongroom_storage.crypto import frame
from strongroom_storage.crypto.aead import AEAD, KEY_BYTES
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.entry import BODY_OFFSET, FLAGS_BARRIER, FLAGS_OFFSET, FLAGS_ROOT_KEY, KEYRING_KEY
from strongroom_storage.errors import BarrierSealed, BarrierUninitialized, FrameInvalid, NotActive, RootKeyInvalid

STALE_ROOT_KEY_MESSAGE: Final = "this node has not received the current root key yet"


class BarrierKeys:
    """The root key and the decrypted keyring. Both are absent while the barrier is sealed.

    `generation` returns the change counter of the stored keyring.
    """

    def __init__(self, backend: Backend, generation: Callable[[], int]) -> None:
        self.keyring: Keyring | None = None
        self.is_root_key_stale = False
        """True if this node has not received the stored keyring's root key. Other nodes must handle its requests."""
        self.ciphers_by_term: dict[int, AEAD] = {}
        self.ciphers_by_prefix: dict[bytes, AEAD] = {}
        """The ciphers by record prefix (see `build_record_prefix`), so that a read need not parse the header."""
        self.encrypt_record: Callable[[bytes, bytes], bytes] | None = None
        """Takes a storage key and a value, encrypts with the active term, and returns the record without its index."""
        self.store_replacement_count = 0
        """How many times the entire store has been replaced."""
        self.on_root_key_received: list[Callable[[], None]] = []
        """Called when a missed root key has arrived, so that records that were applied meanwhile can be read."""
        self._candidates = RootKeyCandidates()
        self._backend = backend
        self._generation = generation
        self._loaded_generation = 0
        self._root_key = SecretBytes(b"")

    def load(self, root_key: bytes) -> None:
        """Load the stored keyring. Raises RootKeyInvalid for a wrong key. If already loaded, only verify the key."""
        keyring = self._decrypt_keyring(root_key)
        if self.keyring is not None:
            keyring.wipe()
            return
        self._root_key = SecretBytes(root_key)
        self._install_keyring(keyring)

    def wipe(self) -> None:
        """Wipe all keys."""
        if self.keyring is not None:
            self.keyring.wipe()
        self._root_key.wipe()
        self._candidates.wipe()
        self.is_root_key_stale = False
        self.keyring = None
        self.ciphers_by_term = {}
        self.ciphers_by_prefix = {}
        self.encrypt_record = None

    # Tracking the stored keyring

    def refresh(self) -> None:
        """Reload the keyring if another node has changed it. The check is nearly free.

        Raises RootKeyInvalid if this node cannot decrypt the keyring; the caller must then seal the node.
        """
        if self.keyring is not None and self._generation() != self._loaded_generation:
            self.reload()

    def reload(self) -> None:
        """Reload the stored keyring. Raises RootKeyInvalid if neither the root key nor a successor decrypts it."""
        self.require_keyring()
        try:
            keyring = self._decrypt_keyring(self._root_key.reveal())
        except RootKeyInvalid:
            self.is_root_key_stale = True
            root_key, keyring = self._decrypt_with_successor()
            self._root_key.wipe()
            self._root_key = SecretBytes(root_key)
            self._candidates.discard_up_to(root_key)
        self._install_keyring(keyring)

    def on_store_replaced(self) -> None:
        """Reload the keyring after the entire store was replaced. Raises RootKeyInvalid as `reload` does."""
        self.store_replacement_count += 1
        if self.keyring is None:
            return
        try:
            self.reload()
        except RootKeyInvalid:
            self.ciphers_by_prefix = {}  # the new store may use other keys for the same terms
            raise

    def add_root_key_candidate(self, root_key: bytes) -> None:
        """Remember a root key that the stored keyring is about to be encrypted with."""
        self._candidates.add(root_key)

    # The root key

    def root_key(self) -> bytes:
        """Return the root key, for a seal to rewrap. Raises BarrierSealed, or NotActive if the key is stale."""
        self.require_keyring()
        self.require_current_root_key()
        return self._root_key.reveal()

    def is_root_key(self, root_key: bytes) -> bool:
        """Compare a key with the root key. Raises BarrierSealed."""
        self.require_keyring()
        return hmac.compare_digest(self._root_key.reveal(), root_key)

    def export_root_key(self, root_key: bytes | None = None) -> bytes:
        """Encrypt the current or next root key for other unsealed members. Send the result, but never store it.

        Raises BarrierSealed, or NotActive if this node is itself waiting for the root key.
        """
        return encrypt_successor_key(self.ciphers_by_term, self.root_key() if root_key is None else root_key)

    def import_root_key(self, encrypted_root_key: bytes) -> None:
        """Accept the output of another member's `export_root_key`, for use now or when its keyring is replicated.

        Raises BarrierSealed, or RootKeyInvalid if that member shares no key term with this node.
        """
        self.require_keyring()
        self._candidates.add(decrypt_successor_key(self.ciphers_by_term, encrypted_root_key))
        if not self.is_root_key_stale:
            return
        try:
            self.reload()
        except RootKeyInvalid:
            return
        for listener in self.on_root_key_received:
            listener()

    # The keyring

    def require_keyring(self) -> Keyring:
        """Return the keyring. Raises BarrierSealed."""
        if self.keyring is None:
            raise BarrierSealed("the barrier is sealed")
        return self.keyring

    def require_current_root_key(self) -> None:
        """Raise NotActive if the root key is stale.

        This node's keyring is then outdated too, so the stored keyring might not decrypt what this node encrypts.
        """
        if self.is_root_key_stale:
            raise NotActive(STALE_ROOT_KEY_MESSAGE)

    def get_encryption_counts(self) -> dict[int, int]:
        """Return the number of records that each term has encrypted."""
        return {term: aead.encryptions for term, aead in self.ciphers_by_term.items()}

    def _decrypt_keyring(self, root_key: bytes) -> Keyring:
        """Read and decrypt the stored keyring. Raises RootKeyInvalid."""
        record = self._backend.get(KEYRING_KEY)
        if record is None:
            raise BarrierUninitialized("the barrier is not initialized")
        if record[FLAGS_OFFSET] != FLAGS_ROOT_KEY:
            raise FrameInvalid("the keyring's record has the wrong type")
        if len(root_key) != KEY_BYTES:
            raise RootKeyInvalid("the root key has an invalid length")
        try:
            return Keyring.decrypt(root_key, KEYRING_KEY, record[BODY_OFFSET:])
        except FrameInvalid as error:
            raise RootKeyInvalid("the root key does not decrypt the keyring") from error

    def _decrypt_with_successor(self) -> tuple[bytes, Keyring]:
        """Return the successor root key that decrypts the stored keyring, together with that keyring."""
        for root_key in self._candidates.iter_keys(self.ciphers_by_term, self._backend.get(NEW_ROOT_KEY_STORAGE_KEY)):
            try:
                return root_key, self._decrypt_keyring(root_key)
            except RootKeyInvalid:
                continue
        raise RootKeyInvalid("the root key was replaced, and this node has not received the new one")

    def _install_keyring(self, keyring: Keyring) -> None:
        unchanged_ciphers = self._find_unchanged_ciphers(keyring)
        self.ciphers_by_term = {
            t.term: unchanged_ciphers.get(t.term) or AEAD(t.key.reveal(), t.encryptions) for t in keyring.terms
        }
        for term in keyring.terms:
            self.ciphers_by_term[term.term].encryptions = max(
                self.ciphers_by_term[term.term].encryptions, term.encryptions
            )
        self.ciphers_by_prefix = {build_record_prefix(term): aead for term, aead in self.ciphers_by_term.items()}
        self.keyring = keyring
        self.is_root_key_stale = False
        self._loaded_generation = self._generation()
        active = keyring.active.term
        record_prefix = build_record_prefix(active)
        encrypt = self.ciphers_by_term[active].seal
        self.encrypt_record = lambda key, value: record_prefix + encrypt(value, key)

    def _find_unchanged_ciphers(self, keyring: Keyring) -> dict[int, AEAD]:
        """Return the ciphers whose keys are unchanged in `keyring`. A snapshot restore can change a term's key."""
        previous_keys = {} if self.keyring is None else {term.term: term.key for term in self.keyring.terms}
        return {
            term.term: self.ciphers_by_term[term.term]
            for term in keyring.terms
            if previous_keys.get(term.term) == term.key
        }


def build_record_prefix(term: int) -> bytes:
    """Return the bytes that follow the index in each record encrypted with `term`: record type, term and version."""
    return bytes([FLAGS_BARRIER]) + frame.HEADER.pack(term, frame.VERSION)
