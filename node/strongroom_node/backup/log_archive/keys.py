"""Find the keys of a log archive: the latest key set that the caller can unlock and that decrypts the plan."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field

from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.key_set import KEY_SET_BYTES_MAX, KeySet, decode_key_set, is_key_set_authentic
from strongroom_node.backup.log_archive.names import KEY_SETS, KeySetName, SegmentName, parse_key_set_name
from strongroom_node.backup.log_archive.segment import SEGMENT_BYTES_MAX, decrypt_segment
from strongroom_node.backup.log_archive.selection import RecoveryPlan
from strongroom_node.backup.object_stores.store import ObjectStore, read_object
from strongroom_node.sdk.errors import RequestError
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.entry import KEYRING_KEY
from strongroom_storage.errors import StoreCorrupt
from strongroom_storage.seal.errors import SealError

RootKeyUnwrapper = Callable[[Callable[[str], bytes | None]], Awaitable[bytes]]
"""Takes a function that reads the unencrypted key records, and returns the root key. Raises SealError."""


@dataclass(frozen=True, slots=True)
class ArchiveKeys:
    """An unlocked key set. `records` has the payloads of the keyring's and the seals' records at `time_micros`.

    `is_replaced` means that the caller's key does not open a later key set.
    """

    root_key: bytes = field(repr=False)
    keyring: Keyring = field(repr=False)
    records: dict[bytes, bytes] = field(repr=False)
    time_micros: int
    is_replaced: bool = False


async def unlock_archive(store: ObjectStore, plan: RecoveryPlan, unwrap: RootKeyUnwrapper) -> ArchiveKeys:
    """Return the latest keys that decrypt the plan's segments, or else those that decrypt most of them.

    Raises the SealError of the latest key set if `unwrap` opens none, or ArchiveError if the needed one is corrupt.
    """
    needed_probes = await _read_probes(store, plan, (plan.anchor, *plan.segments[-1:]))
    probes = needed_probes + await _read_probes(store, plan, plan.later_segments[-1:])
    unlocker = _KeySetUnlocker(store, plan.log_prefix, unwrap)
    best: tuple[list[bool], ArchiveKeys] | None = None
    async with aclosing(unlocker.iter_keys()) as candidates:
        async for keys in candidates:
            results = [_can_decrypt(name, data, keys.keyring) for name, data in probes]
            if all(results):
                return keys
            is_useful = any(results) or not unlocker.errors  # otherwise a later key set's error explains more
            if is_useful and (best is None or results > best[0]):
                best = (results, keys)
    if best is None:
        missing = ArchiveError(f"{store.url}/{plan.log_prefix}{KEY_SETS} has no key set, which the log needs")
        raise next(iter(unlocker.errors), missing)
    corruption = next((error for error in unlocker.errors if isinstance(error, ArchiveError)), None)
    if corruption is not None and not all(best[0][: len(needed_probes)]):
        raise corruption
    return best[1]


async def _read_probes(
    store: ObjectStore, plan: RecoveryPlan, names: Iterable[SegmentName | None]
) -> list[tuple[SegmentName, bytes]]:
    """Read segments that show whether a keyring fits."""
    probes = []
    for name in dict.fromkeys(filter(None, names)):
        with suppress(RequestError):  # the reader reports it, with the last reachable time
            probes.append((name, await read_object(store, plan.log_prefix + name.path, SEGMENT_BYTES_MAX)))
    return probes


def _can_decrypt(name: SegmentName, data: bytes, keyring: Keyring) -> bool:
    try:
        decrypt_segment(name, data, keyring)
    except ArchiveError:
        return False
    return True


class _KeySetUnlocker:
    """Unlocks a series' key sets, latest first. `errors` says why the others could not be used."""

    def __init__(self, store: ObjectStore, prefix: str, unwrap: RootKeyUnwrapper) -> None:
        self.errors: list[Exception] = []
        self._store = store
        self._prefix = prefix
        self._unwrap = unwrap
        self._root_keys: dict[tuple[tuple[bytes, bytes], ...], bytes | None] = {}
        self._locked_sets: list[KeySet] = []

    async def iter_keys(self) -> AsyncGenerator[ArchiveKeys]:
        paths = [stored.name.removeprefix(self._prefix) async for stored in self._store.list(self._prefix + KEY_SETS)]
        tried_fingerprints = set()
        for name in sorted(filter(None, map(parse_key_set_name, paths)), reverse=True):
            if name.fingerprint in tried_fingerprints:
                continue
            try:
                keys = await self._unlock(name)
            except (ArchiveError, RequestError, StoreCorrupt) as error:  # an earlier copy may be intact
                self.errors.append(ArchiveError(f"the key set {self._prefix}{name.path} cannot be used: {error}"))
                continue
            tried_fingerprints.add(name.fingerprint)
            if keys is not None:
                yield keys

    async def _unlock(self, name: KeySetName) -> ArchiveKeys | None:
        data = await read_object(self._store, self._prefix + name.path, KEY_SET_BYTES_MAX)
        key_set = decode_key_set(name, data)
        root_key = await self._unwrap_once(key_set)
        if root_key is None:
            self._locked_sets.append(key_set)
            return None
        if not is_key_set_authentic(name, data, root_key) or (keyring := key_set.decrypt_keyring(root_key)) is None:
            raise ArchiveError("it failed authentication")
        # A seal change keeps the root key, so the holder of the old seal can read the later keyrings too.
        for later_set in self._locked_sets:
            later_keyring = later_set.decrypt_keyring(root_key)
            if later_keyring is not None and later_keyring.extends(keyring):
                records = key_set.records | {KEYRING_KEY: later_set.records[KEYRING_KEY]}
                return ArchiveKeys(root_key, later_keyring, records, name.time_micros, is_replaced=True)
        return ArchiveKeys(root_key, keyring, key_set.records, name.time_micros, is_replaced=bool(self._locked_sets))

    async def _unwrap_once(self, key_set: KeySet) -> bytes | None:
        seal_records = key_set.seal_records
        if seal_records not in self._root_keys:
            try:
                self._root_keys[seal_records] = await self._unwrap(key_set.get_plain)
            except SealError as error:
                self.errors.append(error)
                self._root_keys[seal_records] = None
        return self._root_keys[seal_records]
