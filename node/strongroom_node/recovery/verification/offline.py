"""Verification without a server, for the CLI: the root key comes from a configured seal or from key shares."""

import asyncio
import os
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Final

import msgspec

from strongroom_node.backup.snapshots.verdict import FailureReason, Verdict, VerificationFailed
from strongroom_node.backup.snapshots.verifier import translate_seal_errors
from strongroom_node.config.load import load_seal_stanzas
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.recovery.verification.checks import StoredRootKey, VerificationOptions, verify_snapshot
from strongroom_node.seals.deferred import require_initialized_seal
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_node.server.seals import create_offline_seals
from strongroom_storage import process_memory
from strongroom_storage.seal.errors import SealConfigInvalid, ShareInvalid, UnwrapFailed
from strongroom_storage.seal.protocol import Seal
from strongroom_storage.seal.shares import KEY_BYTES, SHARE_BYTES_MAX, combine_shares, decode_share

FREE_BYTES_MIN: Final = 64 << 20
"""Space that stays free for other users of the temporary directory."""

_NO_RECOVERY_UNSEAL_ADVICE: Final = ", and recovery keys cannot decrypt it: use -config"

ShareReader = Callable[[int, int], str]
"""Returns a key share, given its number and the threshold, or "" if there are no more."""


def verify_file(
    archive: BinaryIO,
    *,
    config_paths: Sequence[str],
    environ: Mapping[str, str],
    read_share: ShareReader,
    on_progress: Callable[[str, float], None],
    boot: bool,
    use_recovery_keys: bool = False,
) -> dict[str, Any]:
    """Verify an open snapshot file, and return the result's fields. Raises ValueError for an invalid configuration.

    With `boot`, also start the engine of every mount on a temporary store, and read a sample of its data.
    """
    process_memory.disable_core_dumps()
    with redirect_stdout(sys.stderr):  # seals and engines log to standard output, which is reserved for the result
        seals = create_configured_seals(config_paths, environ) if config_paths else None
        try:
            directory = tempfile.TemporaryDirectory(prefix="strongroom-verify-", dir=environ.get("TMPDIR") or None)
        except OSError as error:
            message = f"cannot create a temporary directory: {error.strerror}; set TMPDIR"
            return msgspec.structs.asdict(Verdict().with_failure(VerificationFailed(FailureReason.IO_ERROR, message)))
        with directory:
            options = VerificationOptions(
                scratch=Path(directory.name) / "store",
                free_bytes_min=FREE_BYTES_MIN,
                unwrap=partial(unwrap_with_recovery_keys, read_share)
                if use_recovery_keys
                else partial(unwrap_root_key, seals, read_share),
                boot=boot,
                archive_bytes=os.fstat(archive.fileno()).st_size,
                on_progress=on_progress,
            )
            return msgspec.structs.asdict(verify_snapshot(archive, options))


def create_configured_seals(paths: Sequence[str], environ: Mapping[str, str]) -> tuple[Seal, Seal | None]:
    """Create the configured seal, and the disabled one of a migration. Raises ValueError."""
    try:
        seal, old_seal = create_offline_seals(load_seal_stanzas(paths, environ))
        require_initialized_seal(seal)
    except (ConfigInvalid, SealConfigInvalid) as error:
        raise ValueError(str(error)) from error
    return seal, old_seal


def unwrap_root_key(
    seals: tuple[Seal, Seal | None] | None, read_share: ShareReader, stored_key: StoredRootKey
) -> bytes:
    """Unwrap the root key as a starting server would, including with the disabled seal of a migration."""
    seal_type = stored_key.seal_type
    is_shamir = seal_type == ShamirSeal.kind
    if seals is None and not is_shamir:
        has_recovery_unseal = StoredKeys(stored_key.barrier.get_plain).has_recovery_unseal
        advice = ": use -config or -recovery-keys" if has_recovery_unseal else _NO_RECOVERY_UNSEAL_ADVICE
        message = f'the snapshot is sealed with "{seal_type}"{advice}'
        raise VerificationFailed(FailureReason.KEY_REQUIRED, message)
    key_store = RootKeyStore(stored_key.barrier, *(seals or (ShamirSeal(), None)))
    if not key_store.stored.matches_type(key_store.active_seal):
        message = f'the snapshot is sealed with "{seal_type}", but the configured seal is "{key_store.seal.kind}"'
        raise VerificationFailed(FailureReason.WRONG_KEY, message)
    unseal_key = collect_shares(read_share, key_store.read_share_config().threshold) if is_shamir else None

    async def unwrap() -> bytes:
        await key_store.resolve_active_seal()
        return await key_store.unwrap_root_key(unseal_key)

    with translate_seal_errors(seal_type):
        return asyncio.run(unwrap())


def unwrap_with_recovery_keys(read_share: ShareReader, stored_key: StoredRootKey) -> bytes:
    """Decrypt the root key without the seal, as `recovery_unseal` allows. Raises VerificationFailed."""
    stored = StoredKeys(stored_key.barrier.get_plain)
    if not stored.has_recovery_unseal:
        advice = ": use -unseal-keys" if stored.is_shamir else _NO_RECOVERY_UNSEAL_ADVICE
        raise VerificationFailed(
            FailureReason.KEY_REQUIRED, f'the snapshot is sealed with "{stored.seal_type}"{advice}'
        )
    combined_key = collect_shares(read_share, stored.share_config.threshold)
    try:
        return asyncio.run(stored.unwrap_with_shares(combined_key))
    except UnwrapFailed as error:
        message = "the snapshot's root key cannot be decrypted with these recovery keys"
        raise VerificationFailed(FailureReason.WRONG_KEY, message) from error


def collect_shares(read_share: ShareReader, threshold: int) -> bytes:
    """Read key shares up to the threshold and combine them. Raises VerificationFailed."""
    if threshold < 1:
        raise VerificationFailed(FailureReason.CORRUPT, "the snapshot has no valid seal configuration")
    shares: list[bytes] = []
    for number in range(1, threshold + 1):
        share_text = read_share(number, threshold)
        if not share_text:
            message = f"the snapshot requires {threshold} unseal keys, but {len(shares)} were provided"
            raise VerificationFailed(FailureReason.KEY_REQUIRED, message)
        try:
            share = decode_share(share_text)
        except ShareInvalid:
            share = b""
        if len(share) != (KEY_BYTES if threshold == 1 else SHARE_BYTES_MAX):
            message = f"unseal key {number} is mistyped, or is not a key share of this snapshot"
            raise VerificationFailed(FailureReason.KEY_REQUIRED, message)
        if share in shares:
            raise VerificationFailed(FailureReason.KEY_REQUIRED, f"unseal key {number} was already provided")
        shares.append(share)
    try:
        return combine_shares(shares, threshold)
    except ShareInvalid as error:
        raise VerificationFailed(FailureReason.WRONG_KEY, "the unseal keys are not shares of the same key") from error
