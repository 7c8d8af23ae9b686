"""Track the key shares submitted for unsealing, rekeying and root token generation.

This is pure in-memory state, without a clock, randomness or storage. New nonces are passed as arguments. A complete set
of shares is returned once and wiped immediately, whether it is valid or not.
"""

import hmac
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.errors import CeremonyRejected
from strongroom_storage.seal.shares import ShareConfig

NO_NONCE: Final = ""


class ShareCollector:
    """The shares submitted so far. The repr omits them.

    Anyone can submit a forged share, which is detected only when the set is complete. Shares submitted with a token
    (`is_authenticated`) are therefore tracked separately, so that unauthenticated clients cannot stop them from forming
    a complete set.
    """

    __slots__ = ("_authenticated", "_unauthenticated")

    def __init__(self) -> None:
        self._unauthenticated: list[SecretBytes] = []
        self._authenticated: list[SecretBytes] = []

    def __len__(self) -> int:
        """Return the number of distinct shares."""
        return len(self._unauthenticated) + len(self._authenticated)

    def has(self, share: bytes) -> bool:
        """Return whether a share was already submitted, comparing it with all shares in constant time."""
        is_present = False
        for held_share in (*self._unauthenticated, *self._authenticated):
            is_present |= hmac.compare_digest(held_share.reveal(), share)
        return is_present

    def add(self, share: bytes, *, is_authenticated: bool = False) -> None:
        """Add a share."""
        (self._authenticated if is_authenticated else self._unauthenticated).append(SecretBytes(share))

    def take(self, threshold: int) -> list[bytes] | None:
        """Remove and return a set of shares once `threshold` is reached; otherwise return None.

        If the authenticated shares suffice, they are returned alone. Otherwise they are returned with the others
        and also retained, because a failure may be caused by the unauthenticated shares.
        """
        if len(self) < threshold:
            return None
        has_threshold = len(self._authenticated) >= threshold
        shares = [share.reveal() for share in (*(() if has_threshold else self._unauthenticated), *self._authenticated)]
        authenticated = [] if has_threshold else [SecretBytes(share.reveal()) for share in self._authenticated]
        self.wipe()
        self._authenticated = authenticated
        return shares

    def wipe(self) -> None:
        """Wipe every share."""
        for share in (*self._unauthenticated, *self._authenticated):
            share.wipe()
        self._unauthenticated, self._authenticated = [], []

    def __repr__(self) -> str:
        """Show only the number of shares."""
        return f"<ShareCollector of {len(self)}>"


@dataclass(slots=True)
class UnsealProgress:
    """The unseal progress of one node. The nonce identifies an attempt and is cleared along with its shares."""

    nonce: str = NO_NONCE
    shares: ShareCollector = field(default_factory=ShareCollector)

    @property
    def count(self) -> int:
        """Return the number of distinct shares submitted."""
        return len(self.shares)

    def submit_share(self, share: bytes, threshold: int, fresh_nonce: str) -> list[bytes] | None:
        """Add a share, and return the complete set once `threshold` is reached. A repeated share is ignored."""
        if self.shares.has(share):
            return None
        if not self.nonce:
            self.nonce = fresh_nonce
        self.shares.add(share)
        shares = self.shares.take(threshold)
        if shares is not None:
            self.nonce = NO_NONCE
        return shares

    def reset(self) -> None:
        """Discard the shares and the nonce."""
        self.shares.wipe()
        self.nonce = NO_NONCE


@dataclass(frozen=True, slots=True)
class RekeyParameters:
    """The parameters of a rekey: the number of shares, their PGP recipients, and whether verification is required."""

    share_config: ShareConfig
    pgp_keys: tuple[str, ...] = ()
    pgp_fingerprints: tuple[str, ...] = ()
    has_backup: bool = False
    requires_verification: bool = False
    recovery_unseal: bool = False
    skip_seals: tuple[str, ...] = ()
    is_verification_manual: bool = False
    """Whether the new shares' holders verify them, rather than the client that receives them."""


@dataclass(slots=True)
class RekeyProgress:
    """The state of one rekey: collection of the old shares, then optional verification of the new shares.

    The new key stays in memory until verification completes. `submit_share` takes the *old* key's threshold. A
    rekey that was started with a token can be canceled or replaced only with a token (`requires_token`).
    """

    parameters: RekeyParameters
    nonce: str
    shares: ShareCollector = field(default_factory=ShareCollector)
    verification_nonce: str = NO_NONCE
    verification_shares: ShareCollector = field(default_factory=ShareCollector)
    requires_token: bool = False
    _new_key: SecretBytes | None = None

    @property
    def is_verifying(self) -> bool:
        """Return whether the old shares were accepted and the new shares await verification."""
        return self._new_key is not None

    def submit_share(
        self,
        nonce: str,
        share: bytes,
        threshold: int,
        operation_name: str = "generation",
        *,
        is_authenticated: bool = False,
    ) -> list[bytes] | None:
        """Add an old share, and return the complete set once `threshold` is reached. Raises CeremonyRejected."""
        if self.is_verifying:
            raise CeremonyRejected(
                "rekey operation already finished; verification must be performed;"
                f' nonce for the verification operation is "{self.verification_nonce}"'
            )
        if nonce != self.nonce:
            raise CeremonyRejected(f'incorrect nonce supplied; nonce for this rekey operation is "{self.nonce}"')
        return _collect_share(
            self.shares, share, threshold, f"{operation_name} operation", is_authenticated=is_authenticated
        )

    def begin_verification(self, new_key: bytes, fresh_nonce: str) -> None:
        """Hold the new key until its shares are verified. Call this after the old shares were accepted."""
        self.shares.wipe()
        self._new_key = SecretBytes(new_key)
        self.verification_nonce = fresh_nonce

    def submit_verification_share(
        self, nonce: str, share: bytes, *, is_authenticated: bool = False
    ) -> list[bytes] | None:
        """Add a new share, and return the complete set at the *new* threshold. Raises CeremonyRejected."""
        if not self.is_verifying:
            raise CeremonyRejected("no rekey verification in progress")
        if nonce != self.verification_nonce:
            raise CeremonyRejected(
                f'incorrect nonce supplied; nonce for this verify operation is "{self.verification_nonce}"'
            )
        return _collect_share(
            self.verification_shares,
            share,
            self.parameters.share_config.threshold,
            "verify operation",
            is_authenticated=is_authenticated,
        )

    def matches(self, key: bytes) -> bool:
        """Compare `key` with the new key that awaits verification, in constant time."""
        return self._new_key is not None and hmac.compare_digest(self._new_key.reveal(), key)

    def restart_verification(self, fresh_nonce: str) -> None:
        """Discard the new shares submitted so far, and use a new nonce for the next attempt."""
        self.verification_shares.wipe()
        if self.is_verifying:
            self.verification_nonce = fresh_nonce

    def wipe(self) -> None:
        """Wipe all shares and the new key."""
        self.shares.wipe()
        self.verification_shares.wipe()
        if self._new_key is not None:
            self._new_key.wipe()
            self._new_key = None


@dataclass(slots=True)
class RootGeneration:
    """The state of a root token generation. Exactly one of `otp` and `pgp_key` is set.

    An attempt that was started with a token can be canceled or replaced only with a token (`requires_token`).
    """

    nonce: str
    otp: str = field(default="", repr=False)
    pgp_key: str = field(default="", repr=False)
    pgp_fingerprint: str = ""
    shares: ShareCollector = field(default_factory=ShareCollector)
    requires_token: bool = False

    def submit_share(
        self, nonce: str, share: bytes, threshold: int, *, is_authenticated: bool = False
    ) -> list[bytes] | None:
        """Add a share, and return the complete set once `threshold` is reached. Raises CeremonyRejected."""
        if nonce != self.nonce:
            raise CeremonyRejected(
                f'incorrect nonce supplied; nonce for this root generation operation is "{self.nonce}"'
            )
        return _collect_share(self.shares, share, threshold, "generation operation", is_authenticated=is_authenticated)

    def wipe(self) -> None:
        """Wipe the shares and drop the one-time password."""
        self.shares.wipe()
        self.otp = ""


def mask_token(token: str, otp: str) -> bytes:
    """XOR a token with a one-time password. Raises CeremonyRejected if their lengths differ."""
    token_bytes, mask = token.encode(), otp.encode()
    if len(token_bytes) != len(mask):
        raise CeremonyRejected("OTP string is wrong length")
    return bytes(left ^ right for left, right in zip(token_bytes, mask, strict=True))


def group_by_fingerprint(fingerprints: Sequence[str], encrypted: Sequence[bytes]) -> dict[str, list[str]]:
    """Group hex-encoded encrypted shares by their recipient's fingerprint. A recipient may hold several."""
    backup: dict[str, list[str]] = {}
    for fingerprint, share in zip(fingerprints, encrypted, strict=True):
        backup.setdefault(fingerprint, []).append(share.hex())
    return backup


def _collect_share(
    collector: ShareCollector, share: bytes, threshold: int, name: str, *, is_authenticated: bool
) -> list[bytes] | None:
    if collector.has(share):
        raise CeremonyRejected(f"given key has already been provided during this {name}")
    collector.add(share, is_authenticated=is_authenticated)
    return collector.take(threshold)
