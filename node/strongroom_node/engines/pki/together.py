"""Work on certificates, done step by step for all requests that have come equally far."""

import asyncio
from collections.abc import Callable, Generator
from typing import Any, Final, TypeVar

T = TypeVar("T")

Steps = Generator[None, None, T]
"""Work that yields between its steps. It runs outside of its request's task, perhaps in a thread: it uses no store."""

AT_ONCE_MAX: Final = 32
"""Requests whose work is done before others have their turn: 7 ms with P-256."""


class Together:
    """A whole certificate needs more code and tables than the processor's caches hold; one step of it does not.

    Where 32 requests do each step one after the other, a certificate takes a quarter to a third less processor time.
    """

    def __init__(self) -> None:
        """Nothing waits."""
        self._waiting: list[tuple[asyncio.Future[Any], Steps[Any]]] = []

    def follow(self, steps: Steps[T]) -> asyncio.Future[T]:
        """What `steps` return or raise. Each is taken when the other requests have come as far as this one."""
        loop = asyncio.get_running_loop()
        if not self._waiting:
            loop.call_soon(self._work)
        done: asyncio.Future[T] = loop.create_future()
        self._waiting.append((done, steps))
        return done

    def run(self, work: Callable[..., T], *args: Any) -> asyncio.Future[T]:
        """The same for work of one step."""
        return self.follow(one_step(work, *args))

    def _work(self) -> None:
        now, self._waiting = self._waiting[:AT_ONCE_MAX], self._waiting[AT_ONCE_MAX:]
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._work)
        now = [each for each in now if not each[0].cancelled()]
        while now:
            going, now = now, []
            for each in going:
                try:
                    next(each[1])
                except StopIteration as end:
                    each[0].set_result(end.value)
                except BaseException as error:  # noqa: BLE001  -- for whoever waits; a panic of the library is one too
                    each[0].set_exception(error)
                else:
                    now.append(each)


def one_step(work: Callable[..., T], *args: Any) -> Steps[T]:
    """A call as steps."""
    yield from ()
    return work(*args)


def alone(steps: Steps[T]) -> T:
    """Take all steps at once, as a thread does."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
