"""The errors of the storage layer: one type for each way a caller handles them."""


class StorageError(Exception):
    """The base class of storage errors."""


class InputRefused(StorageError):
    """The caller's key or value is invalid; retrying will not help."""


class KeyInvalid(InputRefused):
    """A key is empty, ends with a slash, or contains a NUL or a parent reference.

    Also raised if an encrypted record uses a key that is reserved for plaintext records, or the reverse.
    """


class KeyTooLong(InputRefused):
    """A key is longer than `entry.KEY_BYTES_MAX` bytes of UTF-8."""


class ValueTooLarge(InputRefused):
    """A value or a transaction exceeds its size limit, or a value is nested too deeply to be encoded."""


class CodecInvalid(StorageError):
    """Stored bytes are not what `codec.pack` writes."""


class BarrierSealed(StorageError):
    """The keyring is not in memory: nothing can be read or written through the barrier."""


class BarrierInitialized(StorageError):
    """A keyring already exists; creating another would orphan everything stored under it."""


class BarrierUninitialized(StorageError):
    """There is no keyring yet."""


class RootKeyInvalid(StorageError):
    """The root key does not decrypt the keyring."""


class NotActive(StorageError):
    """This node may not write; the active node may."""


class LogBusy(StorageError):
    """The log accepts no write now, and the message tells the caller why. Nothing was written; a retry may succeed."""


class LogFull(LogBusy):
    """This node or too many others are out of disk space. Nothing was written, and reads still work."""


class DiskHung(LogBusy):
    """This node's disk has missed its deadline. Nothing was written, and writes resume when the disk responds."""


class WriteRejected(LogBusy):
    """The storage has rejected a write. Nothing was written. The message is the storage's, and is not for callers."""


class LogFailed(StorageError):
    """The log has stopped after a failure and accepts no more writes. Nothing was written."""


class CommitUnknown(StorageError):
    """The log failed while this write was in flight: it may or may not survive."""


class FrameInvalid(StorageError):
    """A record cannot be decrypted: it was modified, moved to another path, or is of another kind."""


class KeyTermUnknown(FrameInvalid):
    """An encrypted value refers to a key term (the number of a barrier key) that is not in the keyring."""


class KeyTermExhausted(StorageError):
    """A key term has reached the encryption limit of AES-GCM; the keyring must be rotated."""


class StoreCorrupt(StorageError):
    """The data on disk is corrupt. The message names the file and the remedy."""


class ReadViewClosed(StoreCorrupt):
    """A read view was used after its owner or its store had closed it."""


class DigestMismatch(StoreCorrupt):
    """The records of a store differ from those that were written to it."""


class StoreFull(StorageError):
    """The disk is full. No part of the change was applied, and it may be retried."""


class StoreLocked(StorageError):
    """Another process has this store open."""


class TransactionClosed(StorageError):
    """A transaction was used outside its `with` block, or committed before the block ended."""


class WriteFenced(StorageError):
    """Replication forbids this write, and nothing was written.

    Either only the primary site may write the record, or this site is installing a snapshot from the primary.
    """
