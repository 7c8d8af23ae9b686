"""Builds the records that `stored_keys.py` reads, by calling the seals. Nothing here writes to the store."""

import asyncio
import hmac
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from strongroom_cluster.network.join import derive_join_key
from strongroom_node.core.ceremonies.recovery_key import RecoveryPublicKey, derive_public_key, encode_record
from strongroom_node.core.ceremonies.recovery_verifier import build_verifier
from strongroom_node.core.ceremonies.stored_keys import (
    JOIN_KEY_PATH,
    JOIN_PURPOSE,
    NO_KEY_SHARES,
    RECOVERY_CONFIG_PATH,
    RECOVERY_KEY_PATH,
    RECOVERY_PATHS,
    RECOVERY_PUBLIC_KEY_PATH,
    RECOVERY_PURPOSE,
    RECOVERY_VERIFIER_PATH,
    ROOT_KEY_PATH,
    ROOT_PURPOSE,
    SEAL_CONFIG_PATH,
)
from strongroom_node.seals.seal_set import NamedSeal, combine_errors
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_storage import codec
from strongroom_storage.seal.copies import MULTISEAL_TYPE, SealCopy, encode_copies
from strongroom_storage.seal.errors import SealError, UnwrapFailed
from strongroom_storage.seal.protocol import Seal
from strongroom_storage.seal.shares import ShareConfig

KeyRecords = dict[str, bytes | None]
"""Plain records by path; None deletes one."""


_AUTO_UNSEAL_SHARES: Final = ShareConfig(1, 1)


async def call_each_seal[T](
    members: Sequence[NamedSeal], call: Callable[[NamedSeal], Awaitable[T]]
) -> tuple[dict[str, T], dict[str, BaseException]]:
    """Call all seals concurrently, and return the results and the SealErrors, each by the seal's name."""
    outcomes = await asyncio.gather(*map(call, members), return_exceptions=True)
    results: dict[str, T] = {}
    errors: dict[str, BaseException] = {}
    for member, outcome in zip(members, outcomes, strict=True):
        if isinstance(outcome, SealError):
            errors[member.name] = outcome
        elif isinstance(outcome, BaseException):
            raise outcome
        else:
            results[member.name] = outcome
    return results, errors


async def call_all_seals[T](members: Sequence[NamedSeal], call: Callable[[NamedSeal], Awaitable[T]]) -> list[T]:
    """Call all seals concurrently, and return their results. Raises SealError, which names each seal that failed."""
    if len(members) == 1:
        return [await call(members[0])]
    results, errors = await call_each_seal(members, call)
    if errors:
        raise combine_errors(errors)
    return list(results.values())


async def wrap_copy(member: NamedSeal, root_key: bytes) -> SealCopy:
    """Wrap the root key, and the join key derived from it, with one seal. Raises SealError."""
    blob = await wrap_and_verify(member.seal, ROOT_PURPOSE + root_key)
    pin = await wrap_and_verify(member.seal, JOIN_PURPOSE + derive_join_key(root_key).reveal())
    return SealCopy(member.name, member.seal.kind, blob, pin)


async def wrap_and_verify(seal: Seal, payload: bytes) -> bytes:
    """Wrap `payload` with the seal, and verify that the result unwraps.

    A KMS may permit encryption but not decryption. That would otherwise show only at the next start, when the key is
    already lost. Raises UnwrapFailed, SealUnavailable or SealRefused.
    """
    blob = await seal.wrap(payload)
    with await seal.unwrap(blob) as plaintext:
        if not hmac.compare_digest(plaintext.reveal(), payload):
            raise UnwrapFailed("the seal's decryption did not return the original plaintext")
    return blob


def encode_root_records(
    copies: Sequence[SealCopy], root_key: bytes, share_config: ShareConfig = _AUTO_UNSEAL_SHARES
) -> KeyRecords:
    """Build the records of the root key, the join key and the seal type. Only a Shamir seal has a `share_config`."""
    if len(copies) == 1:
        config = encode_share_config(share_config, copies[0].kind)
        return {ROOT_KEY_PATH: copies[0].blob, JOIN_KEY_PATH: copies[0].pin, SEAL_CONFIG_PATH: config}
    join_copies = [SealCopy(copy.name, copy.kind, b"" if copy.is_stale else copy.pin) for copy in copies]
    return {
        ROOT_KEY_PATH: encode_copies(copies, root_key),
        JOIN_KEY_PATH: encode_copies(join_copies, root_key),
        SEAL_CONFIG_PATH: encode_share_config(share_config, MULTISEAL_TYPE),
    }


async def build_shamir_records(root_key: bytes, unseal_key: bytes, share_config: ShareConfig) -> KeyRecords:
    """Build every key record of a store with the Shamir seal."""
    copy = await wrap_copy(NamedSeal(ShamirSeal.kind, ShamirSeal().with_key(unseal_key)), root_key)
    return encode_root_records([copy], root_key, share_config) | dict.fromkeys(RECOVERY_PATHS)


async def build_recovery_records(
    only_seal: Seal | None, recovery_key: bytes, share_config: ShareConfig, root_key: bytes, *, can_unseal: bool
) -> KeyRecords:
    """Build the records of the recovery key. `only_seal` is None if the store has several seals. Raises SealError.

    A recovery key that unseals is never wrapped: a seal and an old snapshot would then reveal every later root key.
    """
    if share_config == NO_KEY_SHARES:
        return dict.fromkeys(RECOVERY_PATHS)
    if only_seal is None or can_unseal:
        public_key = RecoveryPublicKey(derive_public_key(recovery_key), can_unseal)
        return encode_public_key_records(public_key, share_config, root_key)
    blob = await wrap_and_verify(only_seal, RECOVERY_PURPOSE + recovery_key)
    return {
        RECOVERY_KEY_PATH: blob,
        RECOVERY_CONFIG_PATH: encode_share_config(share_config, ShamirSeal.kind),
        RECOVERY_VERIFIER_PATH: build_verifier(root_key, blob, recovery_key),
        RECOVERY_PUBLIC_KEY_PATH: None,
    }


def encode_public_key_records(public_key: RecoveryPublicKey, share_config: ShareConfig, root_key: bytes) -> KeyRecords:
    """Build the records of a recovery key of which only the public half is stored."""
    return {
        RECOVERY_KEY_PATH: None,
        RECOVERY_CONFIG_PATH: encode_share_config(share_config, ShamirSeal.kind),
        RECOVERY_VERIFIER_PATH: None,
        RECOVERY_PUBLIC_KEY_PATH: encode_record(public_key, root_key),
    }


def encode_share_config(share_config: ShareConfig, kind: str) -> bytes:
    """Encode the share count and threshold. Tampering gains nothing: too few shares yield a wrong key."""
    return codec.pack({"type": kind, "shares": share_config.shares, "threshold": share_config.threshold})
