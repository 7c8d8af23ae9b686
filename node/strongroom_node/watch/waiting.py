"""Those who wait for a change at this node: a place for each, and one loop that looks for all of them."""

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
"""Of one node: half the connections of a listener, so that others always find one."""

QUESTIONS_OF_TOKEN_MAX: Final = 16

PATH_CHARACTERS_MAX: Final = 64 << 20
"""Total length of the paths that are watched at one node: 64 characters each if every watch has the most paths."""

BLANK_SECONDS: Final = 15.0
"""Between two white spaces, which JSON allows before a value. Load balancers hang up after some 30 silent seconds."""

_TICK_SECONDS: Final = 1.0
"""How often the node's standing is looked at while nothing is written."""

_PAUSE_SECONDS: Final = 0.02
_REST: Final = 9
"""The loop rests so many times as long as it has looked, and so takes a tenth of a processor at most."""

_LOOKS_PER_TURN: Final = 8


class Waiting:
    """The answer to one question, which is made while it is sent. `look` finds it, or None while there is none yet."""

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
        """The one that answers, while it has a place."""
        self.standing: Standing | None = None
        """That of the node when it got this place."""
        self._watchers, self._seconds, self._encode = watchers, seconds, encode

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """White space, then the answer. Raises TooManyRequests or Unavailable before the first piece."""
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
        """Leave the place."""
        if self.task is not None:
            self._watchers.forget(self.task)

    def settle(self, answer: Answer | None) -> None:
        """Have the answer sent, if there is one and none was before."""
        if answer is not None and not self.answer.done():
            self.answer.set_result(answer)


class Watchers:
    """Everybody who waits at this node. `run` looks for them while the node is unsealed."""

    def __init__(self) -> None:
        """Nobody may wait yet."""
        self._waiting: dict[asyncio.Task[Any], Waiting] = {}
        self._of_token: Counter[str] = Counter()
        self._size = 0
        self._written = asyncio.Event()
        self._standing: Callable[[], Standing] | None = None
        """None while nobody may wait."""

    def __len__(self) -> int:
        """How many wait."""
        return len(self._waiting)

    def add(self, one: Waiting) -> None:
        """Give the task that answers a place. Raises TooManyRequests or Unavailable."""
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
        """Free the place of a task whose client has gone, if it has one."""
        one = self._waiting.pop(task, None)
        if one is None:
            return
        one.settle(nothing())
        self._size -= one.size
        self._of_token[one.token] -= 1
        if not self._of_token[one.token]:
            del self._of_token[one.token]

    def notice(self, _index: int) -> None:
        """Something was written. Called after every batch, so it does next to nothing."""
        if self._waiting:
            self._written.set()

    def end(self, reason: str) -> None:
        """Send everybody away, and let nobody wait until `run` begins again."""
        self._standing = None
        self.dismiss(reason)

    async def run(self, standing: Callable[[], Standing]) -> None:
        """Look after each write for those who wait, and send them away when they had better ask elsewhere."""
        self._standing = standing
        try:
            while True:
                with suppress(TimeoutError):
                    # Not `wait_for`: in Python 3.11 it loses a cancellation that comes together with a write.
                    async with asyncio.timeout(_TICK_SECONDS):
                        await self._written.wait()
                self._end_outdated(standing())
                if self._written.is_set():
                    self._written.clear()
                    await asyncio.sleep(max(_PAUSE_SECONDS, _REST * await self._look_for_all()))
        finally:
            self.end(SEALED)

    def dismiss(self, reason: str) -> None:
        """Send everybody away who waits now."""
        for one in self._waiting.values():
            one.settle(nothing(reason))

    def _end_outdated(self, now: Standing) -> None:
        """Send away who came under another standing; not who came after the change."""
        for one in self._waiting.values():
            if one.standing is not None and (reason := reason_to_end(one.standing, now)):
                one.settle(nothing(reason))

    async def _look_for_all(self) -> float:
        """Look for everybody, with turns for requests between; the seconds that it took."""
        spent, everybody = 0.0, list(self._waiting.values())
        for at in range(0, len(everybody), _LOOKS_PER_TURN):
            began = time.perf_counter()
            for one in everybody[at : at + _LOOKS_PER_TURN]:
                if not one.answer.done():
                    one.settle(_looked(one))
            spent += time.perf_counter() - began
            await asyncio.sleep(0)
        return spent


def _looked(one: Waiting) -> Answer | None:
    try:
        return one.look()
    except (RequestError, StorageError):
        return nothing(UNREADABLE)
