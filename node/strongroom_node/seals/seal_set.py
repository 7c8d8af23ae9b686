"""The seals that a node has configured, of which any one unseals."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.copies import MULTISEAL_TYPE, SealCopy, decode_copies, is_copy_list
from strongroom_storage.seal.errors import SealError, SealRefused, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.protocol import Seal, SealHealth

NEXT_SEAL_DELAY_SECONDS: Final = 2.0
"""How long a seal may take before the next one is tried too. A healthy KMS responds in milliseconds."""


class NamedSeal(NamedTuple):
    """A configured seal, and the name of its stanza."""

    name: str
    seal: Seal

    def select_copies(self, copies: Sequence[SealCopy]) -> list[SealCopy]:
        """Return the copies that this seal may have wrapped, the one with its name first.

        The others are included so that an operator who has a key need not remember the name of its stanza.
        """
        candidates = [copy for copy in copies if copy.kind == self.seal.kind and not copy.is_stale]
        return sorted(candidates, key=lambda copy: copy.name != self.name)

    def find_copy(self, copies: Sequence[SealCopy]) -> SealCopy | None:
        """Return the copy that has this seal's name and type."""
        return next((copy for copy in copies if (copy.name, copy.kind) == (self.name, self.seal.kind)), None)


class SealSet:
    """Auto-unseal seals in order of priority, presented as one `Seal`.

    `wrap` and `is_current` use the first seal. The stored keys are wrapped by each seal in `ceremonies/key_records.py`.
    """

    stores_keys = True

    def __init__(self, members: Sequence[NamedSeal]) -> None:
        self.members = tuple(members)
        self.kind = MULTISEAL_TYPE if len(members) > 1 else members[0].seal.kind

    async def wrap(self, key: bytes) -> bytes:
        """Encrypt `key` with the seal that has the highest priority."""
        return await self.members[0].seal.wrap(key)

    async def unwrap(self, blob: bytes) -> SecretBytes:
        """Decrypt one seal's blob, or a list of copies, with any seal."""
        return await unwrap_any_copy(self, read_copies(self, blob), lambda seal, copy: seal.unwrap(copy))

    def is_current(self, blob: bytes) -> bool:
        """Return whether the current key of the seal with the highest priority wrapped the blob."""
        return self.members[0].seal.is_current(blob)

    async def health(self) -> SealHealth:
        """Check every seal, and report healthy if any one is."""
        results = await asyncio.gather(*(member.seal.health() for member in self.members))
        if any(result.is_healthy for result in results):
            return SealHealth(is_healthy=True)
        reasons = (f"{member.name}: {result.reason}" for member, result in zip(self.members, results, strict=True))
        return SealHealth(is_healthy=False, reason="; ".join(reasons))

    async def run(self) -> None:
        """Run the background work of every seal."""
        async with asyncio.TaskGroup() as tasks:
            for member in self.members:
                tasks.create_task(member.seal.run())

    def __repr__(self) -> str:
        """Show each seal with its name."""
        return f"<{', '.join(f'{member.name}: ' + repr(member.seal).strip('<>') for member in self.members)}>"


def list_members(seal: Seal) -> tuple[NamedSeal, ...]:
    """Return the seals of a set, or a single seal under the name of its type."""
    return seal.members if isinstance(seal, SealSet) else (NamedSeal(seal.kind, seal),)


def has_seal_type(seal: Seal, kind: object) -> bool:
    """Return whether a seal, or a member of a set, has a type."""
    return any(member.seal.kind == kind for member in list_members(seal))


def read_copies(seal: Seal, record: bytes) -> tuple[SealCopy, ...]:
    """Return the copies in a record of an unknown seal type. One seal's blob may be from any type that `seal` has."""
    if is_copy_list(record):
        return decode_copies(record)
    return tuple(SealCopy("", kind, record) for kind in {member.seal.kind for member in list_members(seal)})


async def unwrap_any_copy[T](
    seal: Seal, copies: Sequence[SealCopy], unwrap: Callable[[Seal, bytes], Awaitable[T]]
) -> T:
    """Return the result of `unwrap` for the first seal that succeeds on a copy. Raises SealError.

    Seals are tried by priority. The next one starts when a seal fails, or after `NEXT_SEAL_DELAY_SECONDS`.
    """
    members = [member for member in list_members(seal) if member.select_copies(copies)]
    if not members:
        names = ", ".join(f"{copy.name or copy.kind}{' (stale)' if copy.is_stale else ''}" for copy in copies)
        raise UnwrapFailed(f"no configured seal has a copy of the key, which is wrapped for: {names}")
    if len(members) == 1:
        return await _unwrap_with_member(members[0], copies, unwrap)
    tasks: dict[str, asyncio.Task[T]] = {}
    try:
        while members or not all(task.done() for task in tasks.values()):
            if members:
                member = members.pop(0)
                tasks[member.name] = asyncio.create_task(_unwrap_with_member(member, copies, unwrap))
            await asyncio.wait(
                [task for task in tasks.values() if not task.done()],
                timeout=NEXT_SEAL_DELAY_SECONDS if members else None,
                return_when=asyncio.FIRST_COMPLETED,
            )
            for task in tasks.values():
                if task.done() and task.exception() is None:
                    return task.result()
        raise combine_errors({name: error for name, task in tasks.items() if (error := task.exception())})
    finally:
        for task in tasks.values():
            task.cancel()
        await asyncio.gather(*tasks.values(), return_exceptions=True)


def combine_errors(errors_by_name: dict[str, BaseException]) -> BaseException:
    """Return one error for several seals' failures. It is permanent only if all of them are."""
    errors = errors_by_name.values()
    if unexpected_error := next((error for error in errors if not isinstance(error, SealError)), None):
        return unexpected_error
    message = "; ".join(f'seal "{name}": {error}' for name, error in errors_by_name.items())
    if any(isinstance(error, SealUnavailable) for error in errors):
        return SealUnavailable(message)
    return UnwrapFailed(message) if all(isinstance(error, UnwrapFailed) for error in errors) else SealRefused(message)


async def _unwrap_with_member[T](
    member: NamedSeal, copies: Sequence[SealCopy], unwrap: Callable[[Seal, bytes], Awaitable[T]]
) -> T:
    errors: list[SealError] = []
    for copy in member.select_copies(copies):
        try:
            return await unwrap(member.seal, copy.blob)
        except (UnwrapFailed, SealRefused) as error:  # a KMS may deny access to the key of another seal's copy
            errors.append(error)
    raise errors[0]
