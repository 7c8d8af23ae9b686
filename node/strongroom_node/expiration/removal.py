"""Taking back what leases stand for, by the engines that made it, and forgetting the leases."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, Protocol, TypeVar

from msgspec.structs import replace

from strongroom_node.expiration.commits import Commits
from strongroom_node.expiration.index import LeaseIndex
from strongroom_node.expiration.lease import Lease
from strongroom_node.expiration.queue import retry_at
from strongroom_node.sdk.errors import SystemAway
from strongroom_storage.errors import FrameInvalid, InputRefused, StorageError
from strongroom_storage.transaction import Transaction

ERROR_CHARACTERS_MAX: Final = 512

SLICE: Final = 16
"""Leases that are read or changed at a stretch: half a millisecond at most, in which no request is answered."""

REMOVAL_SECONDS_MAX: Final = 60.0
"""For one call of an engine; one that takes longer got no answer."""

FINISH_SECONDS: Final = REMOVAL_SECONDS_MAX + 5.0
"""After how long a removal is done again that somebody asked for and nobody finished. Its secret may be gone by then,
and a lease without one would stand until its end."""

HELD_SECONDS: Final = 3600.0
"""A held lease is due again after this time, whatever its system does: a node of the first release does not know of
held leases, and may be active while a cluster is upgraded."""

OUTAGES: Final = (SystemAway, ConnectionError, TimeoutError)
"""What an engine raises if its system cannot be reached or does not answer. That is no failed attempt."""

T = TypeVar("T")
Results = Mapping[str, Exception | None]
"""By lease id: why it stays, or None for what is gone."""


def stops_node(error: Exception) -> bool:
    """Whether an error means that this node cannot go on now, rather than that one record is at fault."""
    return isinstance(error, StorageError) and not isinstance(error, FrameInvalid | InputRefused)


class Secrets(Protocol):
    """What leases stand for, as the engines that made it take it back."""

    async def revoke(self, lease: Lease) -> None:
        """Take one secret back. If this raises, the lease stays."""

    async def revoke_together(self, leases: Sequence[Lease]) -> bool:
        """Take several secrets of one mount and kind back, all or none; False if that goes only one by one."""

    def drop(self, tx: Transaction, leases: Sequence[Lease]) -> None:
        """Delete what the store itself has of the secrets of leases that go. They are of one mount and kind."""


class Removal:
    """Removes leases in steps that may be interrupted and begun again. `now` gives Unix seconds, `pause` waits some."""

    def __init__(
        self,
        index: LeaseIndex,
        now: Callable[[], float],
        secrets: Secrets,
        pause: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._index = index
        self._now = now
        self._secrets = secrets
        self._pause = pause
        self._running: dict[str, asyncio.Future[None]] = {}

    def running(self, lease_id: str) -> asyncio.Future[None] | None:
        """Ends when the removal of this lease that is under way does."""
        return self._running.get(lease_id)

    async def wait_out(self, intents: Sequence[Lease]) -> list[Lease]:
        """Claim intents, wait until nothing can still be creating their secrets, and return those that were claimed.

        Raises StorageError if this node cannot go on.
        """
        claimed = await self._claim(intents, {}, exactly=True)
        await self._wait_for_creation(claimed)
        return claimed

    async def remove(self, leases: Iterable[Lease], *, exactly: bool = False, has_waited: bool = False) -> Results:
        """Take back the secrets of leases of one mount and kind, and forget what is gone.

        Leaves out what somebody else is removing, and if `exactly` also what is not any more as it was passed.
        `has_waited` says that `wait_out` has returned the intents. Raises StorageError if this node cannot go on.
        """
        seen = [lease for lease in leases if lease.id not in self._running]
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._running.update((lease.id, done) for lease in seen)
        try:
            before: dict[str, Lease] = {}
            current = await self._claim(seen, before, exactly=exactly)
            if not has_waited:
                await self._wait_for_creation(current)
            errors = await self._take_back(current)
            await self.forget(lease.id for lease, error in zip(current, errors, strict=True) if error is None)
            # Without an answer the secret may be gone: then the removal stays due, as after a stop of this node.
            refused = [
                lease
                for lease, error in zip(current, errors, strict=True)
                if error is not None and not isinstance(error, OUTAGES) and lease.id in before
            ]
            await self._leave(refused, before)
        finally:
            for lease in seen:
                del self._running[lease.id]
            self._index.forget(seen)
            done.set_result(None)
        for error in errors:
            if error is not None and stops_node(error):
                raise error
        return {lease.id: error for lease, error in zip(current, errors, strict=True)}

    async def _claim(self, seen: Sequence[Lease], before: dict[str, Lease], *, exactly: bool) -> list[Lease]:
        """The leases as they are now. Nobody can go on making what was an intent, once this returns.

        Those that were not due become so, in case this node stops; `before` gets them as they were.
        """
        finish_at = self._now() + FINISH_SECONDS
        current: list[Lease] = []

        def claim(tx: Transaction, known: Lease) -> None:
            lease = self._index.stored(tx, known.id)
            if lease is None or (exactly and lease is not known and lease != known):
                return
            if lease.making is not None:
                claimed = replace(lease, making=replace(lease.making, is_claimed=True))
                self._index.put(tx, claimed, lease)
                lease = claimed
            elif not exactly and lease.due > finish_at:
                before[lease.id] = lease
                lease = replace(lease, due=finish_at)
                self._index.put(tx, lease, before[lease.id])
            current.append(lease)

        await self.change(seen, claim)
        return current

    async def _wait_for_creation(self, leases: Sequence[Lease]) -> None:
        """Wait even for intents that were claimed earlier: the node that claimed them may have stopped meanwhile."""
        wait_seconds = max((lease.making.wait_seconds for lease in leases if lease.making is not None), default=0.0)
        if wait_seconds:
            await self._pause(wait_seconds)

    async def _leave(self, refused: Sequence[Lease], before: Mapping[str, Lease]) -> None:
        """Let leases last as long as they did before, since their secrets were not taken back."""

        def leave(tx: Transaction, lease: Lease) -> None:
            if self._index.stored(tx, lease.id) == lease:
                self._index.put(tx, before[lease.id], lease)

        await self.change(refused, leave)

    # --- engines

    async def _take_back(self, leases: list[Lease]) -> list[Exception | None]:
        """Have the engine take back the secrets; the error of each, None where nothing is left."""
        if len(leases) > 1:
            try:
                async with asyncio.timeout(REMOVAL_SECONDS_MAX):
                    if await self._secrets.revoke_together(leases):
                        return [None] * len(leases)
            except (SystemAway, ConnectionError) as error:
                return [error] * len(leases)
            except Exception:  # noqa: BLE001, S110  -- one of them may be the reason: each alone shows which
                pass
        return list(await asyncio.gather(*(self._attempt(lease) for lease in leases)))

    async def _attempt(self, lease: Lease) -> Exception | None:
        try:
            async with asyncio.timeout(REMOVAL_SECONDS_MAX):
                await self._secrets.revoke(lease)
        except Exception as error:  # noqa: BLE001  -- an engine may fail in any way; the lease is tried again
            return error
        return None

    # --- what is stored of the outcome

    async def forget(self, lease_ids: Iterable[str], *, force: bool = False) -> None:
        """Forget leases of which nothing is left. An intent that wants a second removal gets a time for it.

        `force` asks no engine, not even to delete what the store has of the secrets.
        """

        def forget(tx: Transaction, lease_ids: Sequence[str]) -> None:
            gone = []
            for lease_id in lease_ids:
                lease = self._index.stored(tx, lease_id)
                if lease is None:
                    continue
                if lease.making is not None and lease.making.again_seconds:
                    due = self._now() + lease.making.again_seconds
                    making = replace(lease.making, again_seconds=0.0)
                    self._index.put(tx, replace(lease, making=making, due=due, is_held=False), lease)
                else:
                    self._index.drop(tx, lease)
                    gone.append(lease)
            if gone and not force:
                self._secrets.drop(tx, gone)

        await self._in_slices(list(lease_ids), forget)

    async def failed(self, errors: Mapping[str, str]) -> None:
        """Note why leases could not be removed, and when they are tried again."""

        def note(tx: Transaction, lease_id: str) -> None:
            lease = self._index.stored(tx, lease_id)
            if lease is None:
                return
            attempts = lease.attempts + 1
            due, is_irrevocable = retry_at(attempts, self._now())
            changed = replace(
                lease,
                attempts=attempts,
                error=errors[lease_id][:ERROR_CHARACTERS_MAX],
                due=due,
                is_irrevocable=is_irrevocable,
                is_held=False,
            )
            self._index.put(tx, changed, lease)

        await self.change(list(errors), note)

    async def hold(self, leases: Iterable[Lease]) -> None:
        """Have leases wait until their system is asked again. Costs one write an hour, however long that takes."""
        now, held = self._now(), list(leases)

        def hold(tx: Transaction, known: Lease) -> None:
            lease = self._index.stored(tx, known.id)
            if lease is not None and not (lease.is_held and lease.due > now):
                self._index.put(tx, replace(lease, is_held=True, due=now + HELD_SECONDS), lease)

        await self.change(held, hold)
        self._index.forget(held)

    async def change(self, items: Sequence[T], change: Callable[[Transaction, T], None]) -> None:
        """Change the leases of some items."""

        def each(tx: Transaction, items: Sequence[T]) -> None:
            for item in items:
                change(tx, item)

        await self._in_slices(items, each)

    async def _in_slices(self, items: Sequence[T], change: Callable[[Transaction, Sequence[T]], None]) -> None:
        """Change the leases of some items, a few at a time: requests have their turn in between."""
        commits = Commits(self._index.turns)
        for start in range(0, len(items), SLICE):
            await commits.turn()
            with self._index.view.transaction() as tx:
                change(tx, items[start : start + SLICE])
            commits.add(tx)
        await commits.finish()
