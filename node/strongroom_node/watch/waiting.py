"""The pending watches of this node, and the single loop that checks them all."""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Any, Final

from strongroom_node.sdk.errors import RequestError, TooManyRequests, Unavailable
from strongroom_node.watch.question import SEALED, UNREADABLE, Answer, Standing, nothing, reason_to_end
from strongroom_storage.errors import StorageError

QUESTIONS_MAX: Final = 4096
"""Maximum watches per node: half of a listener's connections, so that other clients can always connect."""

QUESTIONS_OF_TOKEN_MAX: Final = 16

PATH_CHARACTERS_MAX: Final = 64 << 20
"""Total length of the paths that are watched at one node: 64 characters each if every watch has the most paths."""

BLANK_SECONDS: Final = 15.0
"""Interval between keep-alive spaces, which JSON allows before a value. Load balancers time out after about 30 s."""

_TICK_SECONDS: Final = 1.0
"""How often the node's cluster state is checked while there are no writes."""

_PAUSE_SECONDS: Final = 0.02
_REST: Final = 9
"""The loop sleeps this many times as long as its last check took, which limits it to a tenth of a CPU."""

_LOOKS_PER_TURN: Final = 8


class Waiting:
    """The streamed response to one watch. `look` returns the result, or None while nothing has changed."""

    def __init__(
        self,
        watchers: "Watchers",
        token: str,
        seconds: float,
        look: Callable[[], Answer | None],
        encode: Callable[[Answer], bytes],
        *,
        size: int = 0,
    ) -> None:
        """Reserve nothing before the first chunk is requested. `size` is the total length of the watched paths."""
        self.token, self.look, self.size = token, look, size
        self.answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self.task: asyncio.Task[Any] | None = None
        """The task that serves the request, once the watch is registered."""
        self.standing: Standing | None = None
        """The node's cluster state when the watch was registered."""
        self._watchers, self._seconds, self._encode = watchers, seconds, encode

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield keep-alive spaces, then the result. Raises TooManyRequests or Unavailable before the first chunk."""
        found = self.look()
        if found is None:
            self._watchers.add(self)
            end = time.monotonic() + self._seconds
            while not self.answer.done() and (left := end - time.monotonic()) > 0:
                yield b" "
                await asyncio.wait((self.answer,), timeout=min(left, BLANK_SECONDS))
            found = self.answer.result() if self.answer.done() else nothing()
        yield self._encode(found)

    def close(self) -> None:
        """Unregister the watch."""
        if self.task is not None:
            self._watchers.forget(self.task)

    def settle(self, answer: Answer | None) -> None:
        """Complete the watch with a result, unless the result is None or the watch is already complete."""
        if answer is not None and not self.answer.done():
            self.answer.set_result(answer)


class Watchers:
    """The registry of this node's watches. `run` checks them while the node is unsealed."""

    def __init__(self) -> None:
        """Create an empty registry, which rejects watches until `run` starts."""
        self._waiting: dict[asyncio.Task[Any], Waiting] = {}
        self._of_token: Counter[str] = Counter()
        self._size = 0
        self._written = asyncio.Event()
        self._standing: Callable[[], Standing] | None = None
        """None while watches are rejected."""

    def __len__(self) -> int:
        """Return the number of pending watches."""
        return len(self._waiting)

    def add(self, one: Waiting) -> None:
        """Register a watch for the current task. Raises TooManyRequests or Unavailable."""
        if self._standing is None:
            raise Unavailable(SEALED)
        if len(self) >= QUESTIONS_MAX:
            raise TooManyRequests(f"{QUESTIONS_MAX} questions wait at this node already; read the paths instead")
        if self._of_token[one.token] >= QUESTIONS_OF_TOKEN_MAX:
            raise TooManyRequests(f"{QUESTIONS_OF_TOKEN_MAX} questions of this token wait already; ask for more paths")
        if self._size + one.size > PATH_CHARACTERS_MAX:
            raise TooManyRequests("the paths watched at this node have reached their size limit; poll them instead")
        one.task = asyncio.current_task()
        if one.task is None:
            raise Unavailable("only a task can wait")
        one.standing = self._standing()
        self._waiting[one.task] = one
        self._of_token[one.token] += 1
        self._size += one.size

    def forget(self, task: asyncio.Task[Any]) -> None:
        """Unregister the watch of a task whose client has disconnected, if it has one."""
        one = self._waiting.pop(task, None)
        if one is None:
            return
        one.settle(nothing())
        self._size -= one.size
        self._of_token[one.token] -= 1
        if not self._of_token[one.token]:
            del self._of_token[one.token]

    def notice(self, _index: int) -> None:
        """Wake the loop after a write. Called after every batch, so it must be very cheap."""
        if self._waiting:
            self._written.set()

    def end(self, reason: str) -> None:
        """End all watches, and reject new ones until `run` starts again."""
        self._standing = None
        self.dismiss(reason)

    async def run(self, standing: Callable[[], Standing]) -> None:
        """Check the watches after each write, and end them when their clients should retry on another node."""
        self._standing = standing
        try:
            while True:
                with suppress(TimeoutError):
                    # Not `wait_for`: in Python 3.11 it loses a cancellation that coincides with a write.
                    async with asyncio.timeout(_TICK_SECONDS):
                        await self._written.wait()
                self._end_outdated_watches(standing())
                if self._written.is_set():
                    self._written.clear()
                    await asyncio.sleep(max(_PAUSE_SECONDS, _REST * await self._check_all_watches()))
        finally:
            self.end(SEALED)

    def dismiss(self, reason: str) -> None:
        """End all pending watches with the given reason."""
        for one in self._waiting.values():
            one.settle(nothing(reason))

    def _end_outdated_watches(self, now: Standing) -> None:
        """End the watches that a change of cluster state invalidates, but not those registered after the change."""
        for one in self._waiting.values():
            if one.standing is not None and (reason := reason_to_end(one.standing, now)):
                one.settle(nothing(reason))

    async def _check_all_watches(self) -> float:
        """Check every watch, yielding to other requests between batches. Return the seconds spent checking."""
        spent, everybody = 0.0, list(self._waiting.values())
        for at in range(0, len(everybody), _LOOKS_PER_TURN):
            began = time.perf_counter()
            for one in everybody[at : at + _LOOKS_PER_TURN]:
                if not one.answer.done():
                    one.settle(_check_watch(one))
            spent += time.perf_counter() - began
            await asyncio.sleep(0)
        return spent


def _check_watch(one: Waiting) -> Answer | None:
    try:
        return one.look()
    except (RequestError, StorageError):
        return nothing(UNREADABLE)
