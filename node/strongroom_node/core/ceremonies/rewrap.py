"""Wraps the root key for the seals that a store already lists, or for those of a recovered store's configuration.

A listed seal gets a key only after it has decrypted its pin. A stanza with a listed name but another key gets nothing.
"""

from collections.abc import Collection, Sequence
from typing import NamedTuple

import structlog

from strongroom_node.core.ceremonies.key_records import (
    KeyRecords,
    build_recovery_records,
    build_shamir_records,
    call_each_seal,
    encode_public_key_records,
    encode_root_records,
    wrap_copy,
)
from strongroom_node.core.ceremonies.stored_keys import JOIN_PURPOSE, NO_KEY_SHARES, StoredKeys, unwrap_key
from strongroom_node.seals.seal_set import NamedSeal, combine_errors, list_members
from strongroom_storage.seal.copies import SealCopy
from strongroom_storage.seal.errors import CeremonyRejected, SealConfigInvalid
from strongroom_storage.seal.protocol import Seal

log = structlog.get_logger("core")


class RewrapResult(NamedTuple):
    """The key records to write in one commit, and warnings for the operator."""

    records: KeyRecords
    warnings: list[str]


async def check_listed_seals(seal: Seal, copies: Sequence[SealCopy], skip_seals: Collection[str]) -> list[NamedSeal]:
    """Return the listed seals that are not skipped, after each has decrypted its pin. Raises CeremonyRejected."""
    members = {copy.name: member for member in list_members(seal) if (copy := member.find_copy(copies))}
    required_names = [copy.name for copy in copies if copy.name not in skip_seals]
    if not required_names:
        raise CeremonyRejected("skip_seals names every seal, but at least one must wrap the new root key")
    pins = {copy.name: copy.pin for copy in copies}
    selected = [members[name] for name in required_names if name in members]
    _, errors = await call_each_seal(selected, lambda member: unwrap_key(pins[member.name], JOIN_PURPOSE, member.seal))
    reasons = {name: "not configured on the active node" for name in required_names if name not in members} | errors
    if reasons:
        details = "; ".join(f'seal "{name}": {reason}' for name, reason in reasons.items())
        raise CeremonyRejected(
            f"not every seal can wrap a new root key ({details}). Fix them, or start the rekey with their names in"
            " skip_seals"
        )
    return selected


async def rotate_copies(
    seal: Seal, copies: Sequence[SealCopy], new_root_key: bytes, skip_seals: Collection[str]
) -> list[SealCopy]:
    """Wrap a new root key for all listed seals. A skipped seal keeps only its pin, and is stale. Raises SealError."""
    members = await check_listed_seals(seal, copies, skip_seals)
    new_copies, errors = await call_each_seal(members, lambda member: wrap_copy(member, new_root_key))
    if errors:
        raise combine_errors(errors)
    return [new_copies.get(copy.name) or copy._replace(blob=b"") for copy in copies]


async def refresh_copies(seal: Seal, copies: Sequence[SealCopy], root_key: bytes) -> KeyRecords:
    """Build the records that renew each copy that is stale or under an old version of its seal's key.

    A seal that fails is logged and keeps its copy. Returns no records if nothing was renewed.
    """

    async def refresh(member: NamedSeal) -> SealCopy | None:
        copy = member.find_copy(copies)
        if copy is None or (not copy.is_stale and member.seal.is_current(copy.blob)):
            return None
        await unwrap_key(copy.pin, JOIN_PURPOSE, member.seal)
        return await wrap_copy(member, root_key)

    new_copies, errors = await call_each_seal(list_members(seal), refresh)
    for name, error in errors.items():
        log.warning("rewrapping the stored keys failed", name=name, reason=str(error))
    if not any(new_copies.values()):
        return {}
    return encode_root_records([new_copies.get(copy.name) or copy for copy in copies], root_key)


async def rewrap_for_target(
    stored: StoredKeys, root_key: bytes, seal: Seal, combined_key: bytes | None = None, *, old_seal: Seal | None = None
) -> RewrapResult:
    """Build the key records with which the configured seals unseal a recovered store. Raises SealError.

    The root key and the key holders' shares stay the same. `combined_key` is the verified key that those shares combine
    to, if the operator has provided them. A seal that fails gives a warning, as long as another one works.
    `old_seal` unwraps the stored recovery key, if `seal` cannot.
    """
    share_config = stored.share_config
    if not seal.stores_keys:
        if combined_key is None:
            raise SealConfigInvalid("without key shares, the configuration needs an auto-unseal seal")
        return RewrapResult(await build_shamir_records(root_key, combined_key, share_config), [])
    members = list_members(seal)
    new_copies, errors = await call_each_seal(members, lambda member: wrap_copy(member, root_key))
    if not new_copies:
        raise combine_errors(errors)
    old_copies = stored.list_copies() if stored.is_multiseal and stored.is_seal_list_authentic(root_key) else ()
    copies = [copy for member in members if (copy := new_copies.get(member.name) or member.find_copy(old_copies))]
    names = {copy.name for copy in copies}
    warnings = [
        f'seal "{name}" failed, and '
        + ("keeps its earlier copy of the root key" if name in names else "must be added with operator change-seal")
        + f": {error}"
        for name, error in errors.items()
    ]
    warnings += [
        f'seal "{copy.name}" is not configured, and was removed' for copy in old_copies if copy.name not in names
    ]
    records = encode_root_records(copies, root_key)
    if (public_key := stored.read_recovery_public_key(root_key)) is not None:
        return RewrapResult(records | encode_public_key_records(public_key, share_config, root_key), warnings)
    if combined_key is None:
        combined_key = b"" if share_config == NO_KEY_SHARES else await stored.unwrap_recovery_key(old_seal or seal)
    only_seal = next(member.seal for member in members if member.name in names) if len(copies) == 1 else None
    records |= await build_recovery_records(only_seal, combined_key, share_config, root_key, can_unseal=False)
    return RewrapResult(records, warnings)
