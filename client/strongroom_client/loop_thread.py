"""An event loop on a daemon thread, which synchronous code submits coroutines to.

A signal handler can start a call, or close the client, in the middle of another call of the same thread. A caller thus
holds no lock that the loop needs, which rules out `concurrent.futures.Future` for its result.
"""

import asyncio
import os
import selectors
import sys
import threading
from collections.abc import Callable, Coroutine, Hashable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, suppress
from queue import SimpleQueue
from typing import Any, Final, override

type ProcessID = tuple[int, int]

type _ResultQueue = SimpleQueue[asyncio.Task[Any]]
"""Receives a call's task when it is done."""

_CLOSED: Final = "the client was closed during this call"

_forks: list[None] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _forks.append(None))


def get_process_id() -> ProcessID:
    """Identify this process among its ancestors. A PID can be reused, and a fork in C may run no handler."""
    return os.getpid(), len(_forks)


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        # A forked child shares an epoll instance with its parent, and could remove the parent's sockets from it.
        super().__init__(getattr(selectors, "PollSelector", selectors.SelectSelector)())

    @override
    def run_in_executor[*Ts, T](self, executor: Any, func: Callable[[*Ts], T], *args: *Ts) -> asyncio.Future[T]:
        """Resolve a host name or load a cloud's credentials, if necessary on the loop's own thread."""

        async def call() -> T:
            return func(*args)

        try:
            return super().run_in_executor(executor, func, *args)
        except RuntimeError:  # executors stop with the main thread, before other threads and `atexit` handlers do
            return self.create_task(call())


class LoopThread:
    """Runs coroutines for the threads of the process that created it. The first one starts the thread."""

    def __init__(self) -> None:
        self.resources: dict[Hashable, Any] = {}
        """The values of the context managers that `enter` has entered. Any thread may read it."""
        self._process_id = get_process_id()
        self._lock = threading.RLock()
        self._running: tuple[_Loop, threading.Thread] | None = None
        self._is_closed = False
        self._calls: dict[_ResultQueue, asyncio.Task[Any]] = {}
        self._entering: dict[Hashable, asyncio.Task[Any]] = {}
        self._exit_stack = AsyncExitStack()

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Wait for a coroutine's result. An interruption, such as Ctrl-C, cancels it."""
        results: _ResultQueue = SimpleQueue()
        try:
            loop = self._submit(coroutine, results)
        except RuntimeError:
            coroutine.close()
            raise
        try:
            task: asyncio.Task[T] = results.get()
        except BaseException:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(self._cancel_call, results)
            raise
        return task.result()

    async def enter[T](self, name: Hashable, create: Callable[[], AbstractAsyncContextManager[T]]) -> T:
        """Enter a context manager until `close`, once for each name. Concurrent callers share one attempt."""

        async def enter_once() -> None:
            try:
                self.resources[name] = await self._exit_stack.enter_async_context(create())
            finally:
                del self._entering[name]

        if name not in self.resources:
            if name not in self._entering:
                self._entering[name] = asyncio.create_task(enter_once())
            await asyncio.shield(self._entering[name])
        resource: T = self.resources[name]
        return resource

    def close(self) -> None:
        """Wait for the calls in flight, exit the context managers in reverse order, and stop the thread."""
        if sys.is_finalizing():  # the thread no longer runs, so the leases expire instead
            return
        self._check_caller()
        with self._lock:
            self._is_closed = True
        if self._running is None:
            return
        loop, thread = self._running
        try:
            asyncio.run_coroutine_threadsafe(self._exit_all(), loop).result()
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()

    def _check_caller(self) -> None:
        """Raise RuntimeError if the caller would wait forever."""
        if self._process_id != get_process_id():
            raise RuntimeError("this call started before a fork, so only the parent process can continue it")
        if sys.is_finalizing():
            raise RuntimeError("the interpreter is exiting, and has stopped the client's thread")
        if self._running is not None and self._running[1] is threading.current_thread():
            raise RuntimeError("the client cannot be called from its own thread, such as by a handler of its log")

    def _submit(self, coroutine: Coroutine[Any, Any, Any], results: _ResultQueue) -> _Loop:
        self._check_caller()
        with self._lock:
            if self._is_closed:
                raise RuntimeError(_CLOSED)
            if self._running is None:
                loop = _Loop()
                thread = threading.Thread(target=self._run_loop, args=[loop], name="strongroom-client", daemon=True)
                thread.start()
                self._running = loop, thread
            loop = self._running[0]
            loop.call_soon_threadsafe(self._start_call, coroutine, results)
            if loop.is_closed() and results.empty():  # by a signal handler
                raise RuntimeError(_CLOSED)
        return loop

    def _start_call(self, coroutine: Coroutine[Any, Any, Any], results: _ResultQueue) -> None:
        self._calls[results] = asyncio.create_task(coroutine)
        self._calls[results].add_done_callback(lambda _: results.put(self._calls.pop(results)))

    def _cancel_call(self, results: _ResultQueue) -> None:
        if task := self._calls.get(results):
            task.cancel()

    def _run_loop(self, loop: _Loop) -> None:
        """Run the loop, in a frame that references the resources.

        Python never unwinds a daemon thread's frames, at exit or in a forked child. No finalizer thus reports a pending
        task, or closes a TLS connection that the parent still uses.
        """
        loop.run_forever()

    async def _exit_all(self) -> None:
        await asyncio.gather(*self._calls.values(), return_exceptions=True)
        for task in self._entering.values():  # their callers were interrupted
            task.cancel()
        await asyncio.gather(*self._entering.values(), return_exceptions=True)
        await self._exit_stack.aclose()
        await asyncio.get_running_loop().shutdown_asyncgens()
