"""The errors of seals, key shares and key ceremonies (init, unseal, rekey, root token generation)."""

from strongroom_storage.errors import StorageError


class SealError(StorageError):
    """A seal or a ceremony failed. The message contains no secret and is safe to display."""


class ShareConfigInvalid(SealError):
    """The share count, the threshold or the PGP keys are invalid."""


class ShareInvalid(SealError):
    """A key share is malformed, or the shares cannot come from the same key."""


class CeremonyRejected(SealError):
    """A step does not match the ceremony's state: a wrong nonce, a repeated share, or no ceremony in progress."""


class UnwrapFailed(SealError):
    """The wrapped key was not created by this seal, or has been modified."""


class SealUnavailable(SealError):
    """The seal's service or file is unreachable; a retry may succeed."""


class SealRefused(SealError):
    """The seal's service denied the request, for example for missing permissions or a disabled key.

    The seal works again once an operator restores access.
    """


class SealConfigInvalid(SealError):
    """The seal's configuration can never work."""
