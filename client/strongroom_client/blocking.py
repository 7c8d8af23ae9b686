"""The client for synchronous code, such as Django. It runs a `Client`, and adds no behavior of its own.

`Transit`'s coroutines run on the caller's thread, and block where they would wait for the event loop. A cached key
thus costs no switch of threads, and an iterable such as a database cursor is read by the thread that owns it.
"""

import os
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Concatenate, Self

from strongroom_client.client import Client, Keys
from strongroom_client.lease import Lease
from strongroom_client.loop_thread import LoopThread, ProcessID, get_process_id
from strongroom_client.request import Query
from strongroom_client.response import Response
from strongroom_client.secret import Secret
from strongroom_client.transit.transit import Transit


@dataclass(slots=True, repr=False)
class _ProcessClient:
    """The client of one process, with the thread that runs it."""

    client: Client
    thread: LoopThread = field(default_factory=LoopThread)
    transits: dict[tuple[str, float], Transit] = field(default_factory=dict)

    def run[T](self, call: Callable[[Client], Awaitable[T]]) -> T:
        async def open_and_call() -> T:
            return await call(await self.thread.enter("client", lambda: self.client))

        return self.thread.run(open_and_call())

    async def run_blocking(self, call: Callable[[], Awaitable[Any]]) -> Any:
        return self.run(lambda _: call())


def _takes_arguments_of[**P](
    _model: Callable[P, object],
) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, P], None]]:
    """Give a method the parameters of another callable, for type checkers."""
    return lambda method: method


class BlockingClient:
    """A client for synchronous code, with the arguments of `Client`. Threads may share it.

    It logs in at its first use in each process. A forked child never uses its parent's token, connections or leases.
    """

    @_takes_arguments_of(Client)
    def __init__(self, *arguments: Any, **options: Any) -> None:
        # Otherwise a forked child could read a changed address or namespace, and encrypt with another key.
        options.setdefault("environment", dict(os.environ))
        self._create_client = partial(Client, *arguments, **options)
        self._processes: dict[ProcessID, _ProcessClient] = {}
        self._get_process()  # report a bad argument now

    def __enter__(self) -> Self:
        """Return the client."""
        return self

    def __exit__(self, *_: object) -> None:
        """Close the client."""
        self.close()

    def close(self) -> None:
        """Wait for this process's calls in flight, revoke its leases and drop its keys. A later call logs in again."""
        if process := self._processes.pop(get_process_id(), None):
            process.thread.close()

    def read(self, path: str, *, version: int | None = None) -> Secret:
        """Read a secret, like `Client.read`."""
        return self._get_process().run(lambda client: client.read(path, version=version))

    def write(self, path: str, values: Mapping[str, Any] | None = None, *, cas: int | None = None) -> Secret:
        """Write a secret, like `Client.write`."""
        return self._get_process().run(lambda client: client.write(path, values, cas=cas))

    def list(self, path: str) -> Keys:
        """Return the names below a path, like `Client.list`."""
        return self._get_process().run(lambda client: client.list(path))

    def delete(self, path: str) -> None:
        """Delete a secret, like `Client.delete`."""
        self._get_process().run(lambda client: client.delete(path))

    def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        query: Query | None = None,
        wrap_ttl: str = "",
        idempotent: bool | None = None,
    ) -> Response:
        """Send a request to any path below `/v1/`, like `Client.request`."""
        return self._get_process().run(
            lambda client: client.request(method, path, body, query=query, wrap_ttl=wrap_ttl, idempotent=idempotent)
        )

    def credentials(self, path: str) -> Secret:
        """Return the current credentials of a dynamic secret, whose lease is renewed and replaced until `close`."""
        process = self._get_process()
        lease: Lease | None = process.thread.resources.get(("lease", path))
        if lease is None:
            lease = process.run(lambda client: process.thread.enter(("lease", path), partial(client.lease, path)))
        return lease.secret

    def transit(self, mount: str = "transit", *, cache_seconds: float = 0) -> BlockingTransit:
        """Return the methods that encrypt values, like `Client.transit`. They work in forked children too."""
        get_transit = partial(self._get_transit, (mount, cache_seconds))
        get_transit()  # report a bad argument now
        return BlockingTransit(get_transit)

    def _get_process(self) -> _ProcessClient:
        # No lock is used, because a fork would copy it in whatever state it has.
        process_id = get_process_id()
        return self._processes.get(process_id) or self._processes.setdefault(
            process_id, _ProcessClient(self._create_client())
        )

    def _get_transit(self, settings: tuple[str, float]) -> Transit:
        process = self._get_process()
        if (transit := process.transits.get(settings)) is None:
            transit = process.client.transit(settings[0], cache_seconds=settings[1])
            transit = process.transits[settings] = transit.with_loop_runner(process.run_blocking)
        return transit


class BlockingTransit:
    """`Transit` for synchronous code. `BlockingClient.transit` creates it."""

    def __init__(self, get_transit: Callable[[], Transit]) -> None:
        self._get_transit = get_transit

    def encrypt(self, name: str, plaintext: bytes, associated_data: bytes) -> str:
        """Encrypt a value. Decrypting it needs the same `associated_data`, such as the name of its column."""
        return _complete(self._get_transit().encrypt(name, plaintext, associated_data))

    def decrypt(self, name: str, ciphertext: str, associated_data: bytes) -> bytes:
        """Decrypt a value."""
        return _complete(self._get_transit().decrypt(name, ciphertext, associated_data))

    def index(self, name: str, value: bytes, *, version: int = 1) -> str:
        """Return the HMAC of a value, by which its row can be found. Rotating the key does not change it."""
        return _complete(self._get_transit().index(name, value, version=version))

    def encrypt_many(self, name: str, items: Iterable[tuple[bytes, bytes]]) -> Iterator[str]:
        """Encrypt pairs of a plaintext and its associated data."""
        return _iterate(self._get_transit().encrypt_many(name, _iter_sync(items)))

    def decrypt_many(self, name: str, items: Iterable[tuple[str, bytes]]) -> Iterator[bytes]:
        """Decrypt pairs of a ciphertext and its associated data."""
        return _iterate(self._get_transit().decrypt_many(name, _iter_sync(items)))

    def index_many(self, name: str, values: Iterable[bytes], *, version: int = 1) -> Iterator[str]:
        """Compute the index of each value."""
        return _iterate(self._get_transit().index_many(name, _iter_sync(values), version=version))

    def rewrap_many(self, name: str, items: Iterable[tuple[str, bytes]]) -> Iterator[str]:
        """Encrypt pairs of a ciphertext and its associated data again, with the latest version of the key."""
        return _iterate(self._get_transit().rewrap_many(name, _iter_sync(items)))


def _complete[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    raise RuntimeError("a coroutine of Transit has waited without its loop runner")


def _iterate[T](results: AsyncGenerator[T]) -> Iterator[T]:
    try:
        while True:
            yield _complete(anext(results))
    except StopAsyncIteration:
        return
    finally:
        _complete(results.aclose())


def _iter_sync[T](values: Iterable[T]) -> Iterator[T]:
    """Hide the asynchronous interface that some iterables also have, such as Django's QuerySet."""
    yield from values
